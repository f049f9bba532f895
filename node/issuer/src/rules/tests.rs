use std::convert::Infallible;
use std::path::Path;

use anneal_proto::v1::{CredentialRule, CredentialVariable};
use serde_json::{Value, json};

use super::{Delivery, InvalidRule, Rendered, RuleSet, pattern};
use crate::Phase;

const AWS: &str = "aws * plan=arn:aws:iam::1:role/read apply=arn:aws:iam::1:role/write";
const PROVIDER: &str =
    "//iam.googleapis.com/projects/1/locations/global/workloadIdentityPools/p/providers/a";

/// Parses `NAME STACKS`, and then any of `audience=A`, `PHASE=ROLE` and `PHASE.VARIABLE=VALUE`.
fn rule(line: &str) -> CredentialRule {
    let mut words = line.split(' ');
    let mut rule = CredentialRule {
        name: words.next().unwrap().into(),
        stacks: words.next().unwrap().into(),
        ..CredentialRule::default()
    };
    for word in words {
        let (key, value) = word.split_once('=').unwrap();
        let settings = match key.split('.').next().unwrap() {
            "all" => &mut rule.common,
            "plan" => &mut rule.plan,
            "apply" => &mut rule.apply,
            "check" => &mut rule.check,
            _ => {
                rule.audience = value.into();
                continue;
            }
        };
        let settings = settings.get_or_insert_default();
        match key.split_once('.') {
            None => settings.role = value.into(),
            Some((_, name)) => settings.variables.push(CredentialVariable {
                name: name.into(),
                value: value.into(),
            }),
        }
    }
    rule
}

fn set(lines: &[&str]) -> Result<RuleSet, InvalidRule> {
    let mut lines = lines.iter();
    lines.try_fold(RuleSet::default(), |rules, line| rules.with(rule(line)))
}

fn render(lines: &[&str], stack: &str, phase: Phase) -> Rendered {
    let delivery = Delivery::select(&set(lines).unwrap(), stack, phase).unwrap();
    let sign = |audience: &str| Ok::<_, Infallible>(format!("<{audience}>"));
    delivery.render(Path::new("/h"), sign).unwrap()
}

#[track_caller]
fn assert_refused(lines: &[&str], reason: &str) {
    let error = set(lines).unwrap_err().to_string();
    assert!(error.contains(reason), "{lines:?}: {error}");
    assert!(!error.contains("hunter2"), "{error}");
}

#[test]
fn aws_form_assumes_the_role_of_the_phase() {
    let apply = render(&[AWS], "net", Phase::Apply);
    let variables = json!({
        "AWS_ROLE_ARN": "arn:aws:iam::1:role/write",
        "AWS_ROLE_SESSION_NAME": "anneal-apply-net",
        "AWS_WEB_IDENTITY_TOKEN_FILE": "/h/.anneal-tokens/aws/token",
    });
    assert_eq!(json!(apply.variables), variables);
    assert_eq!(apply.files["aws/token"], "<sts.amazonaws.com>");

    let check = render(&[AWS], &"n".repeat(255), Phase::Check);
    assert_eq!(check.variables["AWS_ROLE_ARN"], "arn:aws:iam::1:role/read");
    let session = &check.variables["AWS_ROLE_SESSION_NAME"];
    assert!(session.starts_with("anneal-check-n") && session.len() == 64);

    let named = format!("{AWS} all.AWS_ROLE_SESSION_NAME=ci");
    let named = render(&[&named], "net", Phase::Plan);
    assert_eq!(named.variables["AWS_ROLE_SESSION_NAME"], "ci");
}

#[test]
fn azure_form_serves_providers_and_sdks() {
    let line = "azure * plan=reader apply=writer all.ARM_TENANT_ID=t";
    let plan = render(&[line], "net", Phase::Plan);
    let variables = json!({
        "ARM_CLIENT_ID": "reader",
        "ARM_OIDC_TOKEN_FILE_PATH": "/h/.anneal-tokens/azure/token",
        "ARM_TENANT_ID": "t",
        "ARM_USE_CLI": "false",
        "ARM_USE_OIDC": "true",
        "AZURE_CLIENT_ID": "reader",
        "AZURE_FEDERATED_TOKEN_FILE": "/h/.anneal-tokens/azure/token",
        "AZURE_TENANT_ID": "t",
    });
    assert_eq!(json!(plan.variables), variables);
    assert_eq!(plan.files["azure/token"], "<api://AzureADTokenExchange>");
}

#[test]
fn google_form_impersonates_only_in_a_phase_with_a_role() {
    let line = format!("google * audience=https:{PROVIDER} apply=w@p.iam.gserviceaccount.com");
    let credentials = |phase| {
        let rendered = render(&[&line], "net", phase);
        let path = &rendered.variables["GOOGLE_APPLICATION_CREDENTIALS"];
        let path = path.strip_prefix("/h/.anneal-tokens/").unwrap();
        assert_eq!(
            rendered.files["google/token"],
            format!("<https:{PROVIDER}>")
        );
        serde_json::from_str::<Value>(&rendered.files[path]).unwrap()
    };
    let mut expected = json!({
        "type": "external_account",
        "audience": PROVIDER,
        "subject_token_type": "urn:ietf:params:oauth:token-type:jwt",
        "token_url": "https://sts.googleapis.com/v1/token",
        "credential_source": { "file": "/h/.anneal-tokens/google/token" },
    });
    assert_eq!(credentials(Phase::Plan), expected);
    expected["service_account_impersonation_url"] = "https://iamcredentials.googleapis.com/v1/\
        projects/-/serviceAccounts/w@p.iam.gserviceaccount.com:generateAccessToken"
        .into();
    assert_eq!(credentials(Phase::Apply), expected);
}

#[test]
fn only_an_apply_gets_the_settings_of_applies() {
    let line = "vault * plan=read apply=write all.A=all plan.B=plan plan.C=plan check.C=check \
                apply.A=apply apply.D=apply";
    for (phase, role, mut expected) in [
        (
            Phase::Plan,
            "read",
            json!({"A": "all", "B": "plan", "C": "plan"}),
        ),
        (
            Phase::Check,
            "read",
            json!({"A": "all", "B": "plan", "C": "check"}),
        ),
        (Phase::Apply, "write", json!({"A": "apply", "D": "apply"})),
    ] {
        let rendered = render(&[line], "net", phase);
        expected["TERRAFORM_VAULT_AUTH_JWT"] = "<vault>".into();
        assert_eq!(json!(rendered.variables), expected);
        assert_eq!(rendered.files["vault/role"], role);
    }
    let own = render(&["vault * plan=a apply=b check=c"], "net", Phase::Check);
    assert_eq!(own.files["vault/role"], "c");
}

#[test]
fn placeholders_are_replaced_and_other_braces_are_kept() {
    let line = r#"db * audience=db all.A={"jwt":"{token}","none":{}} all.B={{token_file}:{"#;
    let rendered = render(&[line], "net", Phase::Plan);
    assert_eq!(rendered.variables["A"], r#"{"jwt":"<db>","none":{}}"#);
    assert_eq!(rendered.variables["B"], "{/h/.anneal-tokens/db/token:{");
    assert_eq!(Vec::from_iter(rendered.files.keys()), ["db/token"]);
}

#[test]
fn most_specific_rule_of_each_name_wins_as_a_whole() {
    let mut lines = [
        "db * audience=any all.ONLY_ANY=1",
        "db prod-* audience=prod",
        "db prod-db* audience=longer",
        "db prod-db audience=exact",
        "vault prod-*",
    ];
    for _ in 0..2 {
        for (stack, token, files) in [
            ("test", "<any>", 1),
            ("prod-web", "<prod>", 2),
            ("prod-db2", "<longer>", 2),
            ("prod-db", "<exact>", 2),
        ] {
            let rendered = render(&lines, stack, Phase::Plan);
            assert_eq!(rendered.files["db/token"], token);
            assert_eq!(rendered.files.len(), files);
            assert_eq!(rendered.variables.contains_key("ONLY_ANY"), stack == "test");
        }
        lines.reverse();
    }
    let rules = set(&["vault prod-*"]).unwrap();
    assert_eq!(Delivery::select(&rules, "test", Phase::Plan), None);
}

#[test]
fn rule_with_the_same_name_and_pattern_is_replaced() {
    let replaced = set(&["vault * all.A=1", "vault *"]).unwrap();
    assert_eq!(replaced, set(&["vault * audience=vault"]).unwrap());
    assert_eq!(replaced.without("vault", "net").unwrap(), replaced);
    assert_eq!(replaced.without("vault", "*").unwrap().encode(), None);
}

#[test]
fn overlap_agrees_with_a_search_for_a_common_name() {
    let words = |alphabet: &str, length| {
        let mut words = vec![String::new()];
        for _ in 0..length {
            let longer = words.iter().flat_map(|word| {
                alphabet
                    .chars()
                    .map(move |letter| format!("{word}{letter}"))
            });
            words = longer.chain([String::new()]).collect();
        }
        words
    };
    let names = words("ab", 5);
    let patterns = words("ab*", 3);
    let matches = anneal_proto::passed::matches;
    for one in &patterns {
        for other in &patterns {
            let is_common = |name: &String| matches(one, name) && matches(other, name);
            let expected = names.iter().any(is_common);
            assert_eq!(pattern::overlap(one, other), expected, "{one} {other}");
        }
    }
}

#[test]
fn rules_that_leave_a_stack_in_doubt_are_refused() {
    assert_refused(&["vault eu-*", "vault *-db"], "equally specific");
    set(&["vault eu-*", "vault us-*"]).unwrap();

    let first = "a eu-* audience=a all.URL=x plan.KEY={token}";
    assert_refused(&[first, "b * audience=b apply.URL=y"], "variable URL");
    assert_refused(&[first, "b * audience=b check.KEY={token}"], "variable KEY");
    set(&[first, "b * audience=b all.URL=x apply.KEY={token}"]).unwrap();
    set(&[first, "b us-* audience=b all.URL=y"]).unwrap();

    let rival = "b * audience=b all.AWS_PROFILE=x";
    assert_refused(&[AWS, rival], "variable AWS_PROFILE");
    assert_refused(&[rival, AWS], "variable AWS_PROFILE");
}

#[test]
fn secrets_that_would_win_over_the_token_are_hidden() {
    let google = format!("google * audience={PROVIDER}");
    for (line, hidden, kept) in [
        (
            AWS,
            "AWS_ACCESS_KEY_ID AWS_PROFILE AWS_ROLE_ARN",
            "AWS_REGION VAULT_TOKEN",
        ),
        (
            "azure * all=c",
            "ARM_CLIENT_SECRET ARM_ACCESS_KEY",
            "ARM_TENANT_ID",
        ),
        (
            &google,
            "GOOGLE_CREDENTIALS GOOGLE_OAUTH_ACCESS_TOKEN",
            "GOOGLE_PROJECT",
        ),
        (
            "vault * plan.VAULT_ADDR=a",
            "VAULT_TOKEN VAULT_ADDR",
            "VAULT_CACERT",
        ),
    ] {
        let delivery = Delivery::select(&set(&[line]).unwrap(), "net", Phase::Plan).unwrap();
        let names = Vec::from_iter(hidden.split(' ').chain(kept.split(' ')).map(String::from));
        let replaced = names.iter().filter(|name| delivery.replaces_secret(name));
        assert_eq!(Vec::from_iter(replaced.cloned()).join(" "), hidden);
        assert_eq!(RuleSet::hidden_by(&rule(line), &names).join(" "), hidden);
    }
}

#[test]
fn invalid_rules_are_refused() {
    for (line, reason) in [
        ("../a * audience=a", "invalid rule name"),
        ("AWS * audience=a", "invalid rule name"),
        (" * audience=a", "invalid rule name"),
        ("vault ", "invalid --stacks"),
        ("vault a,b", "invalid --stacks"),
        ("vault web/net", "invalid --stacks"),
        ("gcp *", "select a ready form"),
        ("google *", "workload identity provider"),
        ("google * audience=projects/1", "workload identity provider"),
        ("vault * audience=a\nb", "printable"),
        ("aws *", "--plan-role"),
        ("aws * apply=arn:aws:iam::1:role/a", "--plan-role"),
        ("azure * plan=a", "--apply-role"),
        ("vault * apply=a", "--plan-role"),
        ("aws * plan=hunter2 apply=a", "ARN of a role"),
        ("vault * plan={stack} apply=a", "placeholders"),
        (
            &format!("google * audience={PROVIDER} plan=a@b/c"),
            "service account",
        ),
        ("vault * all.hunter2-=a", "invalid variable name"),
        ("vault * all.=a", "invalid variable name"),
        ("vault * plan.LD_PRELOAD=a", "starts programs"),
        ("vault * check.HOME=a", "starts programs"),
        (
            "vault * apply.AWS_EC2_METADATA_DISABLED=false",
            "own identity",
        ),
        ("vault * all.TF_VAR_jwt={token}", "cannot differ by phase"),
        ("vault * all.VAULT_TOKEN=hunter2", "other credentials"),
        (&format!("{AWS} plan.AWS_ROLE_ARN=a"), "form sets it"),
        ("vault * all.A=1 all.A=2", "given twice"),
        (
            "vault * all.A=hunter2{tokenfile}",
            "{tokenfile} is no placeholder",
        ),
        ("vault * all.A=a\0", "NUL"),
    ] {
        assert_refused(&[line], reason);
    }
}

#[test]
fn limits_are_enforced() {
    let variables = String::from_iter((0..65).map(|number| format!(" plan.V{number}=1")));
    for (rest, reason) in [
        (variables, "64 variables"),
        (format!(" all.A={}", "a".repeat(8193)), "8192 bytes"),
        (format!(" all.A={}", "{token}".repeat(5)), "4 placeholders"),
        (format!(" all={}", "a".repeat(2049)), "2048 bytes"),
        (format!(" audience={}", "a".repeat(257)), "256 bytes"),
    ] {
        assert_refused(&[&format!("vault *{rest}")], reason);
    }
    let large = format!("vault s# all.A={}", "a".repeat(8192));
    for (count, line, reason) in [
        (17, "r# * audience=a", "16 rule names"),
        (501, "vault s#", "500 rules"),
        (32, &large, "262144 bytes"),
    ] {
        let numbered = |number: usize| rule(&line.replace('#', &number.to_string()));
        let mut rules = (1..count).map(numbered);
        let full = rules.try_fold(RuleSet::default(), |all, rule| all.with(rule));
        let error = full.unwrap().with(numbered(0)).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn rules_compete_if_a_new_name_selects_other_credentials() {
    let all = "vault * plan=read apply=test";
    let compete = |lines: &[&str]| {
        set(lines)
            .unwrap()
            .competing(|name| name == "old")
            .is_some()
    };
    assert!(compete(&[all, "vault prod-* plan=read apply=prod"]));
    assert!(compete(&[all, "vault new plan=read apply=prod"]));
    assert!(compete(&[
        "vault dev-* plan=read apply=test",
        "vault prod-* plan=read apply=prod"
    ]));

    assert!(!compete(&[all]));
    assert!(!compete(&["vault prod-* plan=read apply=prod"]));
    assert!(!compete(&[all, "vault prod-* plan=read apply=test"]));
    assert!(!compete(&[all, "vault old plan=read apply=prod"]));
    assert!(!compete(&[AWS, "vault prod-* plan=read apply=prod"]));
}
