//! The programs that use the client library of each release, named by version.

#[path = "ece02ab/client.rs"]
pub(crate) mod v0_1_0;
#[path = "4b966fbe/client.rs"]
pub(crate) mod v0_1_1;
#[path = "9944062c/client.rs"]
pub(crate) mod v0_2_0;
#[path = "0912fdda/client.rs"]
pub(crate) mod v0_3_0;
#[path = "12486eb21/client.rs"]
pub(crate) mod v0_4_0;
