//! What requests say that permission hangs on.

use anneal_proto::v1;

/// A request that may be refused for what it asks.
pub(crate) trait Asks {
    /// The namespace of the stack that it is about, as it is written; empty is the default one. `None`: of none, or of all.
    fn namespace(&self) -> Option<&str> {
        None
    }

    /// Whether it wants to see what is hidden.
    fn shows_secrets(&self) -> bool {
        false
    }

    /// Whether the request asks for values computed from hidden parameters, as Heat returns them.
    fn hides_values_only(&self) -> bool {
        false
    }

    /// Where it says who asks.
    fn by(&mut self) -> Option<&mut String> {
        None
    }
}

/// About the cluster.
macro_rules! of_cluster {
    ($($message:ident),* $(,)?) => {
        $(impl Asks for v1::$message {})*
    };
}

/// About a stack, by namespace and name.
macro_rules! of_namespace {
    ($($message:ident $(by $by:ident)?),* $(,)?) => {
        $(impl Asks for v1::$message {
            fn namespace(&self) -> Option<&str> {
                Some(&self.namespace)
            }

            $(fn by(&mut self) -> Option<&mut String> {
                Some(&mut self.$by)
            })?
        })*
    };
}

/// About a stack that a reference names. A request without one is refused by whoever needs it.
macro_rules! of_stack {
    ($($message:ident),* $(,)?) => {
        $(impl Asks for v1::$message {
            fn namespace(&self) -> Option<&str> {
                self.stack.as_ref().map(|stack| stack.namespace.as_str())
            }

            fn shows_secrets(&self) -> bool {
                self.stack.as_ref().is_some_and(|stack| stack.show_secrets)
            }

            fn hides_values_only(&self) -> bool {
                self.stack.as_ref().is_some_and(|stack| stack.hide_values_only)
            }
        })*
    };
}

of_cluster! {
    MembersRequest, MemberVerbRequest, ForgetHostRequest, ProvidersRequest, UpgradeRequest,
    ClusterVerbRequest, ClearAlarmRequest,
    WhoAmIRequest, SignInRequest, RevokeTokenRequest, ListAccessRequest,
}

/// What it gives, or takes, is checked by whoever does it.
impl Asks for v1::CreateTokenRequest {
    fn by(&mut self) -> Option<&mut String> {
        Some(&mut self.by)
    }
}

impl Asks for v1::RevokeCertificateRequest {
    fn by(&mut self) -> Option<&mut String> {
        Some(&mut self.by)
    }
}

of_namespace! {
    SubmitHeader by by,
    StackVerbRequest by by,
    DeleteRequest by by,
    CancelRequest by by,
    RollbackRequest by by,
    SnapshotRequest by by,
    MarkHealthRequest,
    ResourceVerbRequest,
    ResolveRequest,
    ImportRequest,
    WatchRequest,
    SignalRequest,
    ClearHookRequest,
}

of_stack! {
    OutputsRequest, ExplainRequest, HistoryRequest, ListResourcesRequest, ResourceRef, LogsRequest, ListEventsRequest,
    MetadataRequest,
}

impl Asks for v1::StackRef {
    fn namespace(&self) -> Option<&str> {
        Some(&self.namespace)
    }

    fn shows_secrets(&self) -> bool {
        self.show_secrets
    }

    fn hides_values_only(&self) -> bool {
        self.hide_values_only
    }
}

/// As the next.
impl Asks for v1::AuditRequest {
    fn namespace(&self) -> Option<&str> {
        (!self.all_namespaces).then_some(&self.namespace)
    }
}

/// Of all namespaces those are listed that the caller may see.
impl Asks for v1::ListStacksRequest {
    fn namespace(&self) -> Option<&str> {
        (!self.all_namespaces).then_some(&self.namespace)
    }
}
