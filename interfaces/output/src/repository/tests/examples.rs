//! Reports for the tests.

use anneal_client::v1;
use anneal_report::repository::{
    Applied, KnownDrift, OtherDirectory, OtherKind, RepositoryReport, RootId, RootPlan, RootReport,
    RootResult,
};

pub(super) fn id(directory: &str) -> RootId {
    RootId {
        directory: directory.into(),
        workspace: "default".into(),
        namespace: "default".into(),
        stack: Some(directory.replace('/', "-")),
    }
}

fn with_result(directory: &str, result: RootResult) -> RootReport {
    RootReport {
        id: id(directory),
        result,
        warnings: Vec::new(),
        applied: None,
    }
}

pub(super) fn root(directory: &str, plan: RootPlan) -> RootReport {
    with_result(directory, RootResult::Planned(Box::new(plan)))
}

pub(super) fn failed(directory: &str, error: &str) -> RootReport {
    with_result(directory, RootResult::Failed(error.into()))
}

pub(super) fn report(roots: Vec<RootReport>) -> RepositoryReport {
    RepositoryReport {
        roots,
        ..Default::default()
    }
}

/// Returns a plan with `actions`, as addresses and verbs, of which the first sets a `value`.
pub(super) fn plan(actions: &[(&str, &str)], mut value: &str) -> RootPlan {
    let mut plan = RootPlan {
        reason: "its inputs have changed".into(),
        text: "Anneal will perform the following actions:\n".into(),
        ..Default::default()
    };
    for (address, action) in actions {
        let (count, outcome) = match *action {
            "update" => (&mut plan.summary.update, "will be updated in-place"),
            "replace" => (&mut plan.summary.replace, "must be replaced"),
            _ => (&mut plan.summary.delete, "will be destroyed"),
        };
        *count += 1;
        plan.summary.has_changes = true;
        plan.text += &format!(
            "\n  # {address} {outcome}\n  ~ resource {{\n      ~ size = \"small\" -> \"{value}\"\n    }}\n"
        );
        plan.resources.push(v1::PreviewResource {
            name: (*address).into(),
            action: (*action).into(),
            ..Default::default()
        });
        value = "large";
    }
    plan
}

pub(super) fn update(value: &str) -> RootPlan {
    plan(&[("aws_instance.web", "update")], value)
}

fn review(id: &str, is_provisional: bool) -> v1::Review {
    v1::Review {
        id: id.into(),
        namespace: "default".into(),
        state: v1::ReviewState::Pending.into(),
        is_provisional,
        ..Default::default()
    }
}

/// Returns a report with every kind of content that precedes an apply.
pub(super) fn planned() -> RepositoryReport {
    let mut database = plan(
        &[
            ("aws_db_instance.main", "replace"),
            ("aws_eip.old", "delete"),
        ],
        "xl",
    );
    database.review = Some(review("r-41c7", false));
    database.text += "\nNote: an earlier apply is unfinished or has failed.\n";
    let mut reader = update("medium");
    reader.text +=
        "\nDeferred until these changes are applied:\n    module.dns: count is unknown\n";
    reader.summary.deferred = vec!["module.dns".into()];
    reader.sources = vec![id("prod/db")];
    reader.review = Some(review("r-9e02", true));
    let queue = |value: &str| {
        let mut plan = plan(
            &[("aws_sqs_queue.a", "update"), ("aws_sqs_queue.b", "update")],
            value,
        );
        plan.summary.observed_ms = 1_700_000_000_000;
        plan.text +=
            &format!("\nNote: this plan relies on the last recorded drift check.\n{value}\n");
        plan
    };
    let drift = KnownDrift {
        drifted: 2,
        missing: 1,
        unreadable: 0,
    };
    let source = id("prod/iam");
    let error = "Error: no value for variable \"account\"\n\n  on main.tf line 3\n";
    let mut roots = vec![
        root("dev/app", update("large")),
        root("dev/db", plan(&[], "")),
        with_result("dev/dns", RootResult::Skipped(KnownDrift::default())),
        root("dev/queue", queue("1 day")),
        root("prod/app", update("large")),
        with_result("prod/ci", RootResult::Blocked { source }),
        root("prod/db", database),
        with_result("prod/dns", RootResult::Skipped(drift)),
        failed("prod/iam", error),
        root("prod/queue", queue("14 days")),
        root("prod/web", reader),
        root("test/queue", queue("1 hour")),
    ];
    for index in [0, 4] {
        roots[index].warnings = vec!["the checkout lacks the commit that was applied last".into()];
    }
    let others = [
        ("legacy/vpn", OtherKind::NotSwitched),
        ("live/eu", OtherKind::Terragrunt),
    ];
    RepositoryReport {
        roots,
        others: Vec::from(others.map(|(directory, kind)| OtherDirectory {
            directory: directory.into(),
            kind,
        })),
        missing: vec![id("prod/cache")],
        review_key: Some("pr 7".into()),
    }
}

/// Returns [`planned`] after an apply with every kind of outcome.
pub(super) fn applied() -> RepositoryReport {
    let mut report = planned();
    report.review_key = None;
    for root in &mut report.roots {
        let RootResult::Planned(reported) = &mut root.result else {
            continue;
        };
        reported.review = None;
        root.applied = Some(match root.id.directory.as_str() {
            "prod/app" => Applied::Failed("aws_instance.web: the quota is exceeded".into()),
            "prod/queue" => Applied::Blocked {
                source: id("prod/app"),
            },
            "prod/web" => Applied::Stopped {
                reason: "the report lacked the replacement of aws_instance.web".into(),
                plan: Box::new(plan(&[("aws_instance.web", "replace")], "medium")),
            },
            "test/queue" => Applied::NotStarted,
            _ => Applied::Complete,
        });
    }
    report
}

/// Returns [`planned`] with `count` roots, most of which a module's change has reached.
pub(super) fn fleet(count: usize) -> RepositoryReport {
    let mut report = planned();
    for number in report.roots.len()..count {
        let directory = format!("teams/team-{:02}/service-{number}", number / 10);
        report.roots.push(match number % 5 {
            0 => with_result(&directory, RootResult::Skipped(KnownDrift::default())),
            _ => root(
                &directory,
                plan(&[("aws_ecs_service.app", "update")], &directory),
            ),
        });
    }
    report
}
