;; Never comes out of the function that a toolchain's runtime begins with.
(func (export "_initialize") (loop $again (br $again)))
