//! Providers come from other machines of a cluster, by the digest that was chosen, whole or not at all.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::Path;
use std::sync::{Arc, Mutex};

use anneal_provider::{Lenders, Lent, Wanted};
use anneal_terraform::install::{Chosen, Places, executable, here};
use async_trait::async_trait;
use serde_json::Value;

use crate::host::{Host, choice, packed, put, put_packed};

/// What comes of each attempt: bytes, and how it ends.
type Attempt = (&'static str, Result<Lent, String>);

#[derive(Default)]
struct Others {
    have: Vec<Chosen>,
    attempts: Mutex<Vec<Attempt>>,
}

#[async_trait]
impl Lenders for Others {
    fn are_there(&self) -> bool {
        true
    }

    async fn offered(&self, _source: &str, _versions: &str) -> Vec<Value> {
        let have = self.have.iter();
        have.map(|it| serde_json::to_value(it).unwrap()).collect()
    }

    async fn lend(&self, _wanted: Wanted<'_>, into: &Path) -> Result<Lent, String> {
        let (bytes, ended) = self.attempts.lock().unwrap().remove(0);
        let file = OpenOptions::new().create(true).append(true).open(into);
        file.unwrap().write_all(bytes.as_bytes()).unwrap();
        ended
    }
}

/// What another machine has chosen.
async fn chosen_elsewhere(versions: &[&str]) -> Vec<Chosen> {
    let other = Host::new();
    for version in versions {
        let folder = other.path("folder");
        put(&folder, "acme/box", version, &crate::host::here(), version);
    }
    let places = other.places(&["folder"]);
    let mut chosen = Vec::new();
    for version in versions {
        chosen.extend(offered(&places, version).await);
    }
    chosen
}

/// What another machine says that it has.
async fn offered(places: &Places, versions: &str) -> Option<Chosen> {
    let (source, versions) = ("acme/box".parse().unwrap(), versions.parse().unwrap());
    here(places, &source, &versions).await.unwrap()
}

#[tokio::test]
async fn the_newest_that_fits_and_is_whole_is_offered_and_no_other_is_unpacked() {
    let host = Host::new();
    let folder = host.path("folder");
    for version in ["1.0.0", "1.1.0", "2.0.0"] {
        put_packed(
            &folder,
            version,
            &crate::host::here(),
            &packed(version, version),
        );
    }
    put_packed(&folder, "1.2.0", &crate::host::here(), b"no zip file");
    let places = host.places(&["folder"]);
    let chosen = offered(&places, "~> 1.0").await.unwrap();
    assert_eq!(chosen.version.to_string(), "1.1.0");
    assert_eq!(offered(&places, "~> 3.0").await, None);
    let unpacked = host.files_in("host/providers");
    assert!(
        unpacked.iter().all(|file| file.contains("/1.1.0/")),
        "{unpacked:?}"
    );
}

#[tokio::test]
async fn the_newest_that_fits_is_chosen_of_what_others_have() {
    let host = Host::new();
    let others = Others {
        have: chosen_elsewhere(&["1.0.0", "1.2.0", "2.0.0"]).await,
        ..Others::default()
    };
    let places = host.places(&[]).and_others(Some(Arc::new(others)));
    let chosen = choice(&places, "~> 1.0", None).await.unwrap();
    assert_eq!(chosen.version.to_string(), "1.2.0");
    let none = choice(&places, "~> 3.0", None).await.unwrap_err();
    assert!(none.to_string().contains("acme/box"), "{none}");
}

#[tokio::test]
async fn a_program_comes_whole_and_as_it_was_chosen_or_leaves_nothing() {
    let host = Host::new();
    let chosen = chosen_elsewhere(&["1.0.0"]).await.remove(0);
    let attempts = vec![
        ("1.0", Err("member 2: it ended early".to_owned())),
        ("another", Ok(Lent::Whole)),
        ("", Ok(Lent::ByNobody)),
        ("1.0.0", Ok(Lent::Whole)),
    ];
    let others = Others {
        attempts: Mutex::new(attempts),
        ..Others::default()
    };
    let places = host.places(&[]).and_others(Some(Arc::new(others)));
    for words in [
        "member 2: it ended early",
        "is another program",
        "anneal provider install registry.terraform.io/acme/box@1.0.0",
    ] {
        let refused = executable(&places, &chosen).await.unwrap_err().to_string();
        assert!(refused.contains(words), "{words} in {refused}");
        assert!(refused.contains("acme/box 1.0.0"), "{refused}");
        assert_eq!(host.files_in("host/providers"), [""; 0]);
    }
    let program = executable(&places, &chosen).await.unwrap();
    assert_eq!(fs::read_to_string(&program).unwrap(), "1.0.0");
    // It is here now: nobody is asked.
    assert_eq!(executable(&places, &chosen).await.unwrap(), program);
}
