//! Every call that a member answers, and what it needs. A call that is not here is refused.

use std::{collections::HashMap, sync::LazyLock};

use anneal_statemachine::access::Role::{self, Admin, Operator, Viewer};

/// What a caller must be allowed to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// Nothing: whoever reaches the port may ask.
    Nothing,
    /// This role, in whichever namespace. It is about the cluster as everybody who uses it may see it; or what is asked for is
    /// checked where that is known.
    Somewhere(Role),
    /// This role, in the namespace that the request names.
    InNamespace(Role),
    /// The same, or a token of the one resource that it is about. Whoever answers checks that.
    OfResource(Role),
    /// This role in all namespaces.
    Everywhere(Role),
    /// To be a member of the cluster, or on its way to become one.
    Member,
}

use Needs::{Everywhere, InNamespace, Member, Nothing, OfResource, Somewhere};

/// By service and method.
pub const CALLS: &[(&str, &[(&str, Needs)])] = &[
    (
        "anneal.v1.Stacks",
        &[
            ("Submit", InNamespace(Operator)),
            // It looks at objects, and shows what secrets would become.
            ("Preview", InNamespace(Operator)),
            // It asks clouds what there is.
            ("Validate", InNamespace(Operator)),
            ("Delete", InNamespace(Operator)),
            ("Pause", InNamespace(Operator)),
            ("Resume", InNamespace(Operator)),
            ("Cancel", InNamespace(Operator)),
            ("Rollback", InNamespace(Operator)),
            // What has drifted is repaired.
            ("Check", InNamespace(Operator)),
            ("Show", InNamespace(Viewer)),
            ("List", InNamespace(Viewer)),
            ("Template", InNamespace(Viewer)),
            ("Outputs", InNamespace(Viewer)),
            ("Graph", InNamespace(Viewer)),
            ("Overview", InNamespace(Viewer)),
            ("Explain", InNamespace(Viewer)),
            ("History", InNamespace(Viewer)),
            ("Suspend", InNamespace(Operator)),
            ("BeginCheck", InNamespace(Operator)),
            ("Abandon", InNamespace(Operator)),
            ("Export", InNamespace(Viewer)),
            ("TakeSnapshot", InNamespace(Operator)),
            ("Snapshots", InNamespace(Viewer)),
            ("RestoreSnapshot", InNamespace(Operator)),
            ("DeleteSnapshot", InNamespace(Operator)),
        ],
    ),
    (
        "anneal.v1.Resources",
        &[
            ("List", InNamespace(Viewer)),
            ("Show", InNamespace(Viewer)),
            ("Retry", InNamespace(Operator)),
            ("Resolve", InNamespace(Operator)),
            ("Import", InNamespace(Operator)),
            ("PreviewImport", InNamespace(Operator)),
            ("Logs", InNamespace(Viewer)),
            ("Restart", InNamespace(Operator)),
            ("MarkHealth", InNamespace(Operator)),
        ],
    ),
    (
        "anneal.v1.Signals",
        &[
            ("Send", OfResource(Operator)),
            // What agents are told has secrets among its inputs.
            ("Metadata", OfResource(Operator)),
            ("ClearHook", InNamespace(Operator)),
        ],
    ),
    (
        "anneal.v1.Events",
        &[
            ("List", InNamespace(Viewer)),
            ("Watch", InNamespace(Viewer)),
        ],
    ),
    (
        "anneal.v1.Cluster",
        &[
            ("Members", Somewhere(Viewer)),
            ("Status", Somewhere(Viewer)),
            ("Activity", Somewhere(Viewer)),
            ("Engines", Somewhere(Viewer)),
            ("Providers", Somewhere(Viewer)),
            ("Promote", Everywhere(Admin)),
            ("Demote", Everywhere(Admin)),
            ("Remove", Everywhere(Admin)),
            ("TransferLeader", Everywhere(Admin)),
            ("ForgetHost", Everywhere(Admin)),
            ("Upgrade", Everywhere(Admin)),
            ("Backup", Everywhere(Admin)),
            ("ClearAlarm", Everywhere(Admin)),
            ("Drain", Everywhere(Admin)),
            ("Undrain", Everywhere(Admin)),
            // Of all namespaces that is told which the caller may see.
            ("Audit", InNamespace(Viewer)),
            ("Pause", Everywhere(Admin)),
            ("Resume", Everywhere(Admin)),
        ],
    ),
    (
        "anneal.v1.Access",
        &[
            ("WhoAmI", Somewhere(Viewer)),
            ("SignIn", Somewhere(Viewer)),
            // An administrator of a namespace gives away no more than he has.
            ("CreateToken", Somewhere(Admin)),
            ("RevokeToken", Somewhere(Admin)),
            ("List", Somewhere(Admin)),
            ("RevokeCertificate", Everywhere(Admin)),
        ],
    ),
    (
        "anneal.worker.v1.Workers",
        // Stacks of all namespaces may have its types, and it is told their secrets.
        &[("Serve", Everywhere(Operator))],
    ),
    (
        "anneal.peer.v1.Peer",
        &[
            ("Append", Member),
            ("Vote", Member),
            ("PreVote", Member),
            ("TransferLeader", Member),
            ("InstallSnapshot", Member),
            ("ReadIndex", Member),
            ("Progress", Member),
            ("ClearAlarm", Member),
        ],
    ),
    (
        "anneal.peer.v1.Admission",
        &[
            ("Admit", Member),
            ("Enlist", Member),
            ("Identify", Member),
            ("Meet", Member),
            ("TakeBack", Member),
        ],
    ),
    (
        "anneal.peer.v1.Programs",
        &[("Offered", Member), ("Send", Member)],
    ),
    (
        "anneal.engine.v1.Engines",
        &[("Register", Member), ("Attach", Member)],
    ),
    (
        "grpc.health.v1.Health",
        &[("Check", Nothing), ("Watch", Nothing), ("List", Nothing)],
    ),
    // The form of messages is public.
    (
        "grpc.reflection.v1.ServerReflection",
        &[("ServerReflectionInfo", Nothing)],
    ),
    (
        "grpc.reflection.v1alpha.ServerReflection",
        &[("ServerReflectionInfo", Nothing)],
    ),
];

static BY_PATH: LazyLock<HashMap<String, Needs>> = LazyLock::new(|| {
    let paths = CALLS.iter().flat_map(|(service, methods)| {
        let path = move |(method, needs): &(&str, Needs)| (format!("/{service}/{method}"), *needs);
        methods.iter().map(path)
    });
    paths.collect()
});

/// What the call of this path needs; `None`: there is no such call.
pub fn needs(path: &str) -> Option<Needs> {
    BY_PATH.get(path).copied()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use prost_reflect::DescriptorPool;

    use super::*;

    /// Health and reflection come from a library, and are called by the test of the whole table.
    #[test]
    fn every_call_of_the_protocol_has_its_line_and_no_other() {
        let all = DescriptorPool::decode(anneal_proto::DESCRIPTORS).expect("descriptors");
        let services = all.services();
        let there = services.flat_map(|service| {
            let path = |method: &str| format!("/{}/{method}", service.full_name());
            let paths: Vec<String> = service.methods().map(|it| path(it.name())).collect();
            paths
        });
        let own = BY_PATH.keys().filter(|path| !path.starts_with("/grpc."));
        assert_eq!(own.cloned().collect::<BTreeSet<_>>(), there.collect());
    }
}
