//! Compiles only while every item of the released SDKs keeps its path and signature.
#![allow(warnings, clippy::all)]

mod release_4f33a1e {
    include!("../../../tests/compat/released/4f33a1e/sdk-api.rs.in");
}

mod release_c876ba0 {
    include!("../../../tests/compat/released/c876ba0/sdk-api.rs.in");
}

mod release_946db57 {
    include!("../../../tests/compat/released/946db57/sdk-api.rs.in");
}

mod release_9fb33d2 {
    include!("../../../tests/compat/released/9fb33d2/sdk-api.rs.in");
}

mod release_973eee0 {
    include!("../../../tests/compat/released/973eee0/sdk-api.rs.in");
}

mod release_5d7a24f6 {
    include!("../../../tests/compat/released/5d7a24f6/sdk-api.rs.in");
}
