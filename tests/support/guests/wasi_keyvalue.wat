;; A component of another world: it imports a WASI package that the host lacks.
(component
    (import "wasi:keyvalue/store@0.2.0" (instance (export "x" (func)))))
