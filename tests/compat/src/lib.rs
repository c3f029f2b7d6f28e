//! Uses every public item of the released host crates. A compile error here is a breaking change.
#![allow(warnings, clippy::all, reason = "generated code that is never run")]

mod release_4f33a1e {
    include!("../released/4f33a1e/host-api.rs.in");
}

mod release_c876ba0 {
    include!("../released/c876ba0/host-api.rs.in");
}

mod release_946db57 {
    include!("../released/946db57/host-api.rs.in");
}

mod release_9fb33d2 {
    include!("../released/9fb33d2/host-api.rs.in");
}

mod release_973eee0 {
    include!("../released/973eee0/host-api.rs.in");
}

mod release_5d7a24f6 {
    include!("../released/5d7a24f6/host-api.rs.in");
}
