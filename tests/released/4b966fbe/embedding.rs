//! A program that configures, starts and recovers an embedded member, using the names of release
//! `4b966fbe`.

use std::{path::Path, sync::Arc, time::Duration};

use anneal_node::{
    Config, Member,
    access::visitor::{Identities, Known, Role},
    backup::Backups,
    member::{AnewError, Begun, KeyError, KeySource, MemberError, recover},
    network::TlsError,
    replica::RolledBack,
    storage::directory::DirectoryError,
};
use anneal_provider::Registry;
use anneal_statemachine::command::Settings;
use anneal_template::{Allowance, Delegated, Limits};

#[derive(Debug)]
struct RejectAll;

#[async_trait::async_trait]
impl Identities for RejectAll {
    async fn whose(&self, _token: &str) -> Result<Option<Known>, String> {
        Ok(None)
    }

    async fn hand_on(&self, _token: &str) -> Result<Delegated, String> {
        Err(format!("{:?}", Role::of("viewer").map(Role::word)))
    }
}

fn config(directory: &Path) -> Config {
    let mut config = Config::new(directory.join("data"));
    config.listen = Some("127.0.0.1:0".into());
    config.identities = Some(Arc::new(RejectAll));
    config.backups = Some(Backups {
        directory: directory.join("backups"),
        every: Duration::from_secs(3600),
        keep: 1,
    });
    config.settings.tells_per_entry = Settings::unsaid().tells_per_entry;
    config.limits.unwritten_dependencies = 1000;
    config.limits.nesting = Limits::NESTING_MOST;
    config.limits.memory = Allowance::asked_of(|_| true);
    config
}

fn describe(error: MemberError) -> String {
    match error {
        MemberError::Anew(AnewError::NoMember(_)) | MemberError::Nameless => "no member".into(),
        MemberError::Key(KeyError::Unfit(_)) => "invalid key".into(),
        MemberError::RolledBack(RolledBack { told_by, .. }) => told_by.to_string(),
        MemberError::OtherCluster { asked, .. } => asked,
        MemberError::Anew(AnewError::Works(why))
        | MemberError::RunsAlready(why)
        | MemberError::NotLetIn(why)
        | MemberError::Key(KeyError::File { why, .. })
        | MemberError::Certificates(TlsError { why, .. })
        | MemberError::Directory(
            DirectoryError::Closed { why, .. } | DirectoryError::Foreign { why, .. },
        ) => why,
        other => other.to_string(),
    }
}

/// Returns the outcome of each step.
pub(crate) async fn run(directory: &Path) -> Result<Vec<String>, MemberError> {
    let mut steps = Vec::new();
    let recovered = recover(&config(directory), "operator").await;
    steps.extend(recovered.err().map(describe));

    let mut encrypted = config(&directory.join("encrypted"));
    encrypted.encryption = Some(KeySource::Text("short".into()));
    let started = Member::start(encrypted, Registry::default()).await;
    steps.extend(started.err().map(describe));

    let member = Member::start(config(directory), Registry::default()).await?;
    let addresses = member.context().before.len();
    steps.push(format!("{addresses} previous addresses"));
    member.shutdown().await?;

    let Begun {
        before,
        undecided: _,
        stacks,
        ..
    } = recover(&config(directory), "operator").await?;
    let is_retained = before.is_some_and(|path| path.is_dir());
    steps.push(format!("{stacks} stacks, old data retained: {is_retained}"));
    Ok(steps)
}
