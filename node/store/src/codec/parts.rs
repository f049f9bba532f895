//! Encoding of the small values shared by commands and rows: digests, strings, policies, type
//! traits and options.

use anneal_proto::log::v1 as proto;
use anneal_statemachine::{
    command::{
        Definition, DeletionPolicy, DriftPolicy, ErrorClass, ExistingObject, Import, OnFailure,
        Placement, Policy, Reference, ReplacementPolicy, RetryPolicy, Settings, StackOptions,
        TypeTraits,
    },
    digest::Digest,
    id::{EngineRef, RequestId, Text},
};
use bytes::Bytes;

use super::{DecodeError, required, signal};

pub(super) fn digest(digest: &Digest) -> Bytes {
    // Protobuf encoding clones this `Bytes`. With `from_owner`, the clone needs no allocation. With
    // `copy_from_slice`, the first clone would allocate again.
    Bytes::from_owner(digest.0)
}

pub(super) fn read_digest(bytes: &[u8]) -> Result<Digest, DecodeError> {
    let bytes = bytes.try_into();
    Ok(Digest(bytes.map_err(|_| {
        DecodeError::Malformed("a digest is not 32 bytes".into())
    })?))
}

pub(super) fn read_optional_digest(bytes: Option<Bytes>) -> Result<Option<Digest>, DecodeError> {
    bytes.map(|bytes| read_digest(&bytes)).transpose()
}

pub(super) fn request(request: &RequestId) -> Bytes {
    Bytes::copy_from_slice(&request.0)
}

pub(super) fn read_request(bytes: &[u8]) -> Result<RequestId, DecodeError> {
    let bytes = bytes.try_into();
    let malformed = |_| DecodeError::Malformed("a request ID is not 16 bytes".into());
    Ok(RequestId(bytes.map_err(malformed)?))
}

pub(super) fn text(text: &Text) -> String {
    // Avoid `to_string`, which has a fast path for `str` but uses the formatting machinery for
    // `Text`.
    String::from(&**text)
}

pub(super) fn texts(texts: &[Text]) -> Vec<String> {
    texts.iter().map(text).collect()
}

pub(super) fn optional_text(value: &Option<Text>) -> Option<String> {
    value.as_ref().map(text)
}

pub(super) fn read_texts<C: FromIterator<Text>>(texts: Vec<String>) -> C {
    texts.into_iter().map(Text::from).collect()
}

pub(super) fn read_optional_text(text: Option<String>) -> Option<Text> {
    text.map(Text::from)
}

pub(super) fn labels(labels: &[(Text, Text)]) -> Vec<proto::Label> {
    labels
        .iter()
        .map(|(name, value)| proto::Label {
            name: text(name),
            value: text(value),
        })
        .collect()
}

pub(super) fn read_labels<C: FromIterator<(Text, Text)>>(labels: Vec<proto::Label>) -> C {
    labels
        .into_iter()
        .map(|label| (label.name.into(), label.value.into()))
        .collect()
}

pub(super) fn retry_policies(policies: &[(Text, RetryPolicy)]) -> Vec<proto::RetryPolicy> {
    let encode = |(name, policy): &(Text, RetryPolicy)| proto::RetryPolicy {
        r#type: text(name),
        attempts: policy.attempts,
        delay_ms: policy.delay_ms,
        max_delay_ms: policy.max_delay_ms,
    };
    policies.iter().map(encode).collect()
}

pub(super) fn read_retry_policies<C: FromIterator<(Text, RetryPolicy)>>(
    policies: Vec<proto::RetryPolicy>,
) -> C {
    let decode = |stored: proto::RetryPolicy| {
        let policy = RetryPolicy {
            attempts: stored.attempts,
            delay_ms: stored.delay_ms,
            max_delay_ms: stored.max_delay_ms,
        };
        (stored.r#type.into(), policy)
    };
    policies.into_iter().map(decode).collect()
}

pub(super) fn engine(engine: &EngineRef) -> proto::EngineRef {
    proto::EngineRef {
        member: engine.member,
        incarnation: engine.incarnation,
    }
}

pub(super) fn read_engine(engine: Option<proto::EngineRef>) -> Result<EngineRef, DecodeError> {
    let proto::EngineRef {
        member,
        incarnation,
    } = required(engine, "a protobuf message is missing its `engine` field")?;
    Ok(EngineRef {
        member,
        incarnation,
    })
}

pub(super) fn reference(reference: &Reference) -> proto::Reference {
    proto::Reference {
        resource: text(&reference.resource),
        attribute: optional_text(&reference.attribute),
    }
}

pub(super) fn read_reference(reference: proto::Reference) -> Reference {
    Reference {
        resource: reference.resource.into(),
        attribute: read_optional_text(reference.attribute),
    }
}

pub(super) fn definition(definition: &Definition) -> proto::Definition {
    proto::Definition {
        digest: digest(&definition.digest),
        type_name: text(&definition.type_name),
        body: definition.body.clone(),
        references: definition.references.iter().map(reference).collect(),
        depends_on: texts(&definition.depends_on),
        policy: Some(policy(&definition.policy)),
        traits: Some(traits(&definition.traits)),
    }
}

pub(super) fn read_definition(definition: proto::Definition) -> Result<Definition, DecodeError> {
    Ok(Definition {
        digest: read_digest(&definition.digest)?,
        type_name: definition.type_name.into(),
        body: definition.body,
        references: definition
            .references
            .into_iter()
            .map(read_reference)
            .collect(),
        depends_on: read_texts(definition.depends_on),
        policy: read_policy(definition.policy.unwrap_or_default())?,
        traits: read_traits(definition.traits),
    })
}

fn drift(drift: DriftPolicy) -> proto::Drift {
    match drift {
        DriftPolicy::Heal => proto::Drift::Heal,
        DriftPolicy::Report => proto::Drift::Report,
    }
}

fn read_drift(value: i32) -> Result<DriftPolicy, DecodeError> {
    Ok(match read_enum::<proto::Drift>(value, "drift policy")? {
        proto::Drift::Heal => DriftPolicy::Heal,
        proto::Drift::Report => DriftPolicy::Report,
    })
}

pub(super) fn policy(policy: &Policy) -> proto::Policy {
    let deletion = match policy.deletion {
        DeletionPolicy::Delete => proto::DeletionPolicy::Delete,
        DeletionPolicy::Retain => proto::DeletionPolicy::Retain,
    };
    let replacement = match policy.replacement {
        ReplacementPolicy::ByType => proto::ReplacementPolicy::ByType,
        ReplacementPolicy::CreateFirst => proto::ReplacementPolicy::CreateFirst,
        ReplacementPolicy::DeleteFirst => proto::ReplacementPolicy::DeleteFirst,
    };
    proto::Policy {
        deletion: deletion.into(),
        replacement: replacement.into(),
        protect: policy.protect,
        drift: policy.drift.map(|value| drift(value).into()),
        host: optional_text(&policy.placement.host),
        labels: labels(&policy.placement.labels),
        timeout_ms: policy.timeout_ms,
        moved_from: optional_text(&policy.moved_from),
        hooks: signal::hooks(policy.hooks),
        no_update: policy.restricted.update,
        no_replace: policy.restricted.replace,
        renewed: policy.always_update,
        stateful: policy.stateful,
        allow_destructive_repair: policy.allow_destructive_repair,
        read_only: policy.read_only,
        ignore_changes: texts(&policy.ignore_changes),
    }
}

pub(super) fn read_policy(policy: proto::Policy) -> Result<Policy, DecodeError> {
    let deletion = match read_enum::<proto::DeletionPolicy>(policy.deletion, "deletion policy")? {
        proto::DeletionPolicy::Delete => DeletionPolicy::Delete,
        proto::DeletionPolicy::Retain => DeletionPolicy::Retain,
    };
    let replacement =
        read_enum::<proto::ReplacementPolicy>(policy.replacement, "replacement policy");
    let replacement = match replacement? {
        proto::ReplacementPolicy::ByType => ReplacementPolicy::ByType,
        proto::ReplacementPolicy::CreateFirst => ReplacementPolicy::CreateFirst,
        proto::ReplacementPolicy::DeleteFirst => ReplacementPolicy::DeleteFirst,
    };
    Ok(Policy {
        hooks: signal::read_hooks(policy.hooks)?,
        restricted: signal::read_restricted(&policy),
        always_update: policy.renewed,
        deletion,
        replacement,
        protect: policy.protect,
        drift: policy.drift.map(read_drift).transpose()?,
        placement: Placement {
            host: read_optional_text(policy.host),
            labels: read_labels(policy.labels),
        },
        timeout_ms: policy.timeout_ms,
        moved_from: read_optional_text(policy.moved_from),
        stateful: policy.stateful,
        allow_destructive_repair: policy.allow_destructive_repair,
        read_only: policy.read_only,
        ignore_changes: read_texts(policy.ignore_changes),
    })
}

pub(super) fn traits(traits: &TypeTraits) -> proto::TypeTraits {
    let TypeTraits {
        host_bound,
        derived_id,
        honours_keys,
        fences,
        can_probe: can_look,
        id_is_name: named,
        cancellable,
        lag_ms,
        by_id_only,
        replace_only: made_anew,
        outlives_engine,
        realm,
        stateless,
    } = *traits;
    proto::TypeTraits {
        host_bound,
        derived_id,
        honours_keys,
        fences,
        can_look,
        named,
        cancellable,
        lag_ms,
        by_id_only,
        made_anew,
        outlives_engine,
        realm,
        stateless,
    }
}

pub(super) fn read_traits(traits: Option<proto::TypeTraits>) -> TypeTraits {
    let traits = traits.unwrap_or_default();
    TypeTraits {
        host_bound: traits.host_bound,
        derived_id: traits.derived_id,
        honours_keys: traits.honours_keys,
        fences: traits.fences,
        can_probe: traits.can_look,
        id_is_name: traits.named,
        cancellable: traits.cancellable,
        lag_ms: traits.lag_ms,
        by_id_only: traits.by_id_only,
        replace_only: traits.made_anew,
        outlives_engine: traits.outlives_engine,
        realm: traits.realm,
        stateless: traits.stateless,
    }
}

pub(super) fn imports(items: &[Import]) -> Vec<proto::ImportItem> {
    let item = |item: &Import| proto::ImportItem {
        resource: text(&item.resource),
        object: Some(existing(&item.object)),
    };
    items.iter().map(item).collect()
}

pub(super) fn read_imports(items: Vec<proto::ImportItem>) -> Vec<Import> {
    let item = |item: proto::ImportItem| Import {
        resource: item.resource.into(),
        object: read_existing(item.object.unwrap_or_default()),
    };
    items.into_iter().map(item).collect()
}

pub(super) fn existing(object: &ExistingObject) -> proto::Existing {
    proto::Existing {
        physical_id: text(&object.physical_id),
        private: object.private.clone(),
    }
}

pub(super) fn read_existing(object: proto::Existing) -> ExistingObject {
    ExistingObject {
        physical_id: object.physical_id.into(),
        private: object.private,
    }
}

pub(super) fn options(options: &StackOptions) -> proto::StackOptions {
    let on_failure = match options.on_failure {
        OnFailure::Continue => proto::OnFailure::Continue,
        OnFailure::Halt => proto::OnFailure::Halt,
        OnFailure::Rollback => proto::OnFailure::Rollback,
    };
    proto::StackOptions {
        on_failure: on_failure.into(),
        timeout_ms: options.timeout_ms,
        drift: drift(options.drift).into(),
        observe_interval_ms: options.observe_interval_ms,
        parallelism: options.parallelism,
        protect: options.protect,
        tags: texts(&options.tags),
        suspended: options.suspended,
        allow_destructive_repair: options.allow_destructive_repair,
        uuid_tag: options.uuid_tag,
        publishes_state: options.publishes_state,
        lacks_check_credentials: options.lacks_check_credentials,
        source: options.source.as_ref().map(digest),
        reviews_when_out_of_date: options.reviews_when_out_of_date,
        replaces_lost_creates: options.replaces_lost_creates,
        has_limited_author: options.has_limited_author,
        recreates_missing: options.recreates_missing,
    }
}

pub(super) fn read_options(options: proto::StackOptions) -> Result<StackOptions, DecodeError> {
    let on_failure = match read_enum::<proto::OnFailure>(options.on_failure, "failure policy")? {
        proto::OnFailure::Continue => OnFailure::Continue,
        proto::OnFailure::Halt => OnFailure::Halt,
        proto::OnFailure::Rollback => OnFailure::Rollback,
    };
    Ok(StackOptions {
        on_failure,
        timeout_ms: options.timeout_ms,
        drift: read_drift(options.drift)?,
        observe_interval_ms: options.observe_interval_ms,
        parallelism: options.parallelism,
        protect: options.protect,
        tags: read_texts(options.tags),
        suspended: options.suspended,
        allow_destructive_repair: options.allow_destructive_repair,
        uuid_tag: options.uuid_tag,
        publishes_state: options.publishes_state,
        lacks_check_credentials: options.lacks_check_credentials,
        source: read_optional_digest(options.source)?,
        reviews_when_out_of_date: options.reviews_when_out_of_date,
        replaces_lost_creates: options.replaces_lost_creates,
        has_limited_author: options.has_limited_author,
        recreates_missing: options.recreates_missing,
    })
}

pub(super) fn settings(settings: &Settings) -> proto::Settings {
    proto::Settings {
        request_window_ms: settings.request_window_ms,
        stage_lifetime_ms: settings.stage_lifetime_ms,
        max_resources: settings.max_resources,
        retry_base_ms: settings.retry_base_ms,
        retry_max_ms: settings.retry_max_ms,
        transient_attempts: settings.transient_attempts,
        quota_attempts: settings.quota_attempts,
        permanent_attempts: settings.permanent_attempts,
        conflict_attempts: settings.conflict_attempts,
        items_per_entry: Some(settings.items_per_entry),
        tells_per_entry: Some(settings.tells_per_entry),
        heat_reports_drift: settings.heat_reports_drift,
        heat_recreates_missing: settings.heat_recreates_missing,
    }
}

pub(super) fn read_settings(settings: Option<proto::Settings>) -> Result<Settings, DecodeError> {
    let settings = required(settings, "the `settings` field is missing")?;
    let defaults = Settings::implicit();
    Ok(Settings {
        request_window_ms: settings.request_window_ms,
        stage_lifetime_ms: settings.stage_lifetime_ms,
        max_resources: settings.max_resources,
        retry_base_ms: settings.retry_base_ms,
        retry_max_ms: settings.retry_max_ms,
        transient_attempts: settings.transient_attempts,
        quota_attempts: settings.quota_attempts,
        permanent_attempts: settings.permanent_attempts,
        conflict_attempts: settings.conflict_attempts,
        items_per_entry: settings.items_per_entry.unwrap_or(defaults.items_per_entry),
        tells_per_entry: settings.tells_per_entry.unwrap_or(defaults.tells_per_entry),
        heat_reports_drift: settings.heat_reports_drift,
        heat_recreates_missing: settings.heat_recreates_missing,
    })
}

pub(super) fn error_class(class: ErrorClass) -> i32 {
    let class = match class {
        ErrorClass::Transient => proto::ErrorClass::Transient,
        ErrorClass::Quota => proto::ErrorClass::Quota,
        ErrorClass::Permanent => proto::ErrorClass::Permanent,
        ErrorClass::Conflict => proto::ErrorClass::Conflict,
        ErrorClass::Pending => proto::ErrorClass::Pending,
        ErrorClass::Final => proto::ErrorClass::Final,
    };
    class.into()
}

pub(super) fn read_error_class(value: i32) -> Result<ErrorClass, DecodeError> {
    Ok(
        match read_enum::<proto::ErrorClass>(value, "error class")? {
            proto::ErrorClass::Unspecified => {
                return Err(DecodeError::Missing(
                    "a failure record is missing its `class` field",
                ));
            }
            proto::ErrorClass::Transient => ErrorClass::Transient,
            proto::ErrorClass::Quota => ErrorClass::Quota,
            proto::ErrorClass::Permanent => ErrorClass::Permanent,
            proto::ErrorClass::Conflict => ErrorClass::Conflict,
            proto::ErrorClass::Pending => ErrorClass::Pending,
            proto::ErrorClass::Final => ErrorClass::Final,
        },
    )
}

pub(super) fn read_enum<E: TryFrom<i32>>(
    value: i32,
    field: &'static str,
) -> Result<E, DecodeError> {
    E::try_from(value).map_err(|_| DecodeError::Unknown {
        field,
        value: value.to_string(),
    })
}
