;; Traps in the function that a toolchain's runtime begins with.
(func (export "_initialize") (unreachable))
