//! `anneal tls` as people use it: from an empty directory to a cluster that lets in who has a certificate.

mod handshake;

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use crate::program::{Ended, Member, anneal_in, command};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair, date_time_ymd};
use serde_json::Value;
use tempfile::TempDir;

/// Made by OpenSSL, without a key beside it.
const OF_OPENSSL: &str = include_str!("openssl.crt");
const FINGERPRINT_BY_OPENSSL: &str =
    "e36e30d8ecd4a6fff7ebfbf4951e42d832e80da354be7cbee011978c2908b833";

fn run(directory: &Path, line: &str) -> Ended {
    let arguments: Vec<&str> = line.split_whitespace().collect();
    anneal_in(directory, &arguments)
}

/// What it prints, if it does what it is asked.
fn done(directory: &Path, line: &str) -> String {
    let ended = run(directory, line);
    assert_eq!((ended.code, ended.stderr.as_str()), (0, ""), "{line}");
    ended.stdout
}

fn refused(directory: &Path, line: &str, code: i32) -> String {
    let ended = run(directory, line);
    assert_eq!(
        (ended.code, ended.stdout.as_str()),
        (code, ""),
        "{line}: {}",
        ended.stderr
    );
    ended.stderr
}

fn json(directory: &Path, line: &str) -> Value {
    serde_json::from_str(&done(directory, &format!("{line} -o json"))).expect("JSON")
}

/// What a certificate says.
fn shown(directory: &Path, file: &str) -> Value {
    let mut all = json(directory, &format!("tls show {file}"));
    assert_eq!(all.as_array().map(Vec::len), Some(1), "{all}");
    all[0].take()
}

fn with_authority() -> TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    done(directory.path(), "tls ca");
    directory
}

fn mode(directory: &Path, file: &str) -> u32 {
    let metadata = fs::metadata(directory.join(file)).expect(file);
    metadata.permissions().mode() & 0o777
}

/// The files below a directory, and what is in them.
fn content(directory: &Path) -> Vec<(String, Vec<u8>)> {
    let entries = fs::read_dir(directory.join("tls")).expect("a directory");
    let mut files: Vec<_> = entries
        .map(|entry| entry.expect("an entry"))
        .map(|entry| {
            (
                entry.file_name().to_string_lossy().into_owned(),
                fs::read(entry.path()).expect("a file"),
            )
        })
        .collect();
    files.sort();
    files
}

/// The flags of mutual TLS in the command that is said to come next.
fn flags(said: &str) -> Vec<&str> {
    let next = said.lines().last().expect("a line");
    let at = next.find("--tls-ca").expect("flags of mutual TLS");
    next[at..].split_whitespace().collect()
}

#[test]
fn what_is_said_to_come_next_works() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    let said = done(here, "tls ca");
    assert!(
        said.ends_with("next, for each member: anneal tls member HOST\n"),
        "{said}"
    );
    let member = done(here, "tls member db.example 10.0.0.5");
    assert!(
        member.contains("anneal serve --data-dir data --listen db.example:7400 --tls-ca"),
        "{member}"
    );
    let client = done(here, "tls client alice --role admin");
    assert!(
        client.contains("anneal stack list --endpoints HOST:7400 --tls-ca"),
        "{client}"
    );

    let mut serve = command();
    serve
        .current_dir(here)
        .args(["serve", "--data-dir", "data"])
        .args(flags(&member));
    let member = Member::run(&mut serve);
    let ask = |more: &[&str]| {
        let arguments = [
            &["cluster", "members", "--endpoints", &member.address],
            more,
        ]
        .concat();
        anneal_in(here, &arguments)
    };
    let answered = ask(&flags(&client));
    assert_eq!(answered.code, 0, "{}", answered.stderr);
    assert_eq!(ask(&["--timeout", "1s"]).code, 1, "without a certificate");
}

#[test]
fn both_sides_accept_each_other() {
    let directory = with_authority();
    let here = directory.path();
    done(here, "tls member db.example fd00::5");
    done(here, "tls member other.example");
    done(here, "tls client alice --role viewer --namespace shop");
    for client in ["alice", "other.example"] {
        for name in ["db.example", "fd00::5", "localhost", "127.0.0.1", "::1"] {
            let shaken = handshake::between(&here.join("tls"), "db.example", client, name);
            assert_eq!(shaken, Ok(()), "{client} calls {name}");
        }
    }
    let elsewhere = handshake::between(&here.join("tls"), "db.example", "alice", "other.example");
    assert!(elsewhere.is_err(), "it is reached under its own names only");
    let reversed = handshake::between(&here.join("tls"), "alice", "db.example", "alice");
    assert!(reversed.is_err(), "a client's certificate makes no member");
}

#[test]
fn only_the_owner_can_read_keys() {
    let directory = with_authority();
    let here = directory.path();
    done(here, "tls member db");
    done(here, "tls client alice --role admin");
    done(here, "tls client alice --role admin --renew");
    assert_eq!(mode(here, "tls"), 0o700);
    for name in ["ca", "db", "alice"] {
        assert_eq!(mode(here, &format!("tls/{name}.key")), 0o600, "{name}");
        assert_eq!(mode(here, &format!("tls/{name}.crt")), 0o644, "{name}");
    }
    assert_eq!(content(here).len(), 6, "nothing else is left");
}

#[test]
fn identities_are_in_the_certificate() {
    let directory = with_authority();
    let here = directory.path();
    done(here, "tls member [fd00::5] db.example db.example");
    let member = shown(here, "tls/fd00::5.crt");
    assert_eq!(member["common_name"], "fd00::5");
    assert_eq!(member["uris"], serde_json::json!(["anneal:member"]));
    assert_eq!(
        member["dns_names"],
        serde_json::json!(["db.example", "localhost"])
    );
    assert_eq!(
        member["addresses"],
        serde_json::json!(["fd00::5", "127.0.0.1", "::1"])
    );
    assert_eq!(
        (&member["for_servers"], &member["for_clients"]),
        (&true.into(), &true.into())
    );

    for (line, uris) in [
        ("everywhere --role operator", vec!["anneal:operator"]),
        (
            "one --role viewer --namespace shop",
            vec!["anneal:viewer/shop"],
        ),
        (
            "two --role admin --namespace a --namespace b",
            vec!["anneal:admin/a", "anneal:admin/b"],
        ),
    ] {
        let name = line.split(' ').next().expect("a name");
        // It says where stacks are looked for, and not who may see them.
        let mut tls = command();
        tls.current_dir(here)
            .env("ANNEAL_NAMESPACE", "mine")
            .args(["tls", "client"]);
        let ended: Ended = tls
            .args(line.split(' '))
            .output()
            .expect("the binary starts")
            .into();
        assert_eq!(ended.code, 0, "{}", ended.stderr);
        let client = shown(here, &format!("tls/{name}.crt"));
        assert_eq!(client["uris"], serde_json::json!(uris));
        assert_eq!(
            (&client["for_servers"], &client["for_clients"]),
            (&false.into(), &true.into())
        );
    }
}

#[test]
fn nothing_is_overwritten() {
    let directory = with_authority();
    let here = directory.path();
    done(here, "tls member db");
    let before = content(here);
    for (line, says) in [
        (
            "tls ca",
            "tls/ca.crt is there already (Anneal CA, ends in 3650 days)",
        ),
        (
            "tls member db",
            "tls/db.crt is there already (db, ends in 365 days)",
        ),
        ("tls client db --role admin", "--renew"),
        // A member would not start with it.
        (
            "tls client db --role admin --renew",
            "tls/db.crt is for members",
        ),
    ] {
        let error = refused(here, line, 1);
        assert!(error.contains(says), "{line}: {error}");
    }
    // The authority's files may have any name.
    fs::rename(here.join("tls/ca.crt"), here.join("tls/root.crt")).expect("renamed");
    fs::rename(here.join("tls/ca.key"), here.join("tls/root.key")).expect("renamed");
    let error = refused(
        here,
        "tls client root --role admin --renew --ca-cert tls/root.crt",
        1,
    );
    assert!(
        error.contains("tls/root.crt is a certificate authority"),
        "{error}"
    );
    // A key alone is one that somebody may need.
    fs::write(here.join("tls/ca.key"), "precious").expect("written");
    let error = refused(here, "tls ca", 1);
    assert!(error.contains("tls/ca.key is there already"), "{error}");
    let after = content(here);
    assert!(
        before
            .iter()
            .all(|(_, file)| after.iter().any(|(_, other)| other == file))
    );
}

#[test]
fn what_makes_no_sense_is_refused_before_anything_is_written() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    for (line, says) in [
        ("tls member", "HOST"),
        ("tls member db:7400", "leave the port out, as in db"),
        ("tls member https://db", "expected a host name"),
        ("tls member ../db", "expected a host name"),
        ("tls member 0.0.0.0", "nobody is reached there"),
        ("tls member ca", "the authority's"),
        ("tls member db --days 0", "--days"),
        (
            "tls client ../alice --role admin",
            "files are named after it",
        ),
        ("tls client ca --role admin", "the authority's"),
        ("tls client alice", "--role"),
        ("tls client alice --role root", "viewer"),
        (
            "tls client alice --role viewer --namespace a/b",
            "`a/b` can be no namespace",
        ),
        ("tls member db --tls-ca root.crt", "--ca-cert"),
    ] {
        let error = refused(here, line, 2);
        assert!(error.contains(says), "{line}: {error}");
    }
    let error = refused(here, "tls member db --dir certs", 1);
    assert!(
        error.ends_with("make the authority first: anneal tls ca --dir certs\n"),
        "{error}"
    );
    let left = fs::read_dir(here).expect("a directory").count();
    assert_eq!(left, 0);
}

#[test]
fn a_renewed_certificate_takes_the_place_of_the_old_one() {
    let directory = with_authority();
    let here = directory.path();
    let old = json(here, "tls member db --days 5");
    let new = json(here, "tls member db new.example --renew");
    assert_eq!(old["certificate"], "tls/db.crt");
    assert_eq!(old["certificate"], new["certificate"]);
    assert_ne!(old["fingerprint"], new["fingerprint"]);
    let shown = shown(here, "tls/db.crt");
    assert_eq!(shown["fingerprint"], new["fingerprint"]);
    assert_eq!(shown["ends"], new["ends"]);
    assert_eq!(shown["key_fits"], true);
    assert_eq!(shown["dns_names"][1], "new.example");
    assert_eq!(
        handshake::between(&here.join("tls"), "db", "db", "new.example"),
        Ok(())
    );
}

#[test]
fn no_certificate_outlives_its_authority() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    let authority = json(here, "tls ca --days 10 --name Short");
    let said = done(here, "tls member db");
    let cut = format!(
        "until {}, when its authority ends",
        authority["ends"].as_str().expect("a time")
    );
    assert!(said.contains(&cut), "{said}");
    assert_eq!(shown(here, "tls/db.crt")["ends"], authority["ends"]);
    let said = done(here, "tls member other --days 9");
    assert!(!said.contains("authority ends"), "{said}");
}

#[test]
fn an_authority_may_be_elsewhere() {
    let directory = with_authority();
    let here = directory.path();
    done(here, "tls ca --dir offline --name Other");
    done(here, "tls member db --ca-cert offline/ca.crt");
    let error = refused(here, "tls member other --ca-key offline/ca.key", 1);
    assert!(
        error.contains("offline/ca.key is not the key of tls/ca.crt"),
        "{error}"
    );
    let error = refused(here, "tls member other --ca-cert tls/db.crt", 1);
    assert!(
        error.contains("tls/db.crt is not the certificate of an authority"),
        "{error}"
    );
    // While one takes over from the other, both are trusted, and the key tells which one signs.
    let both = fs::read_to_string(here.join("offline/ca.crt")).expect("one")
        + &fs::read_to_string(here.join("tls/ca.crt")).expect("the other");
    fs::write(here.join("tls/ca.crt"), both).expect("written");
    done(here, "tls client alice --role viewer");
    assert_eq!(
        handshake::between(&here.join("tls"), "db", "alice", "db"),
        Ok(())
    );
}

#[test]
fn an_authority_signs_nothing_that_members_would_refuse() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    let key = KeyPair::generate().expect("a key");
    let mut foreign = CertificateParams::default();
    foreign.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    // A second unit in its name is lost where it is named as the one who signed.
    let (unit, another) = (
        DnType::OrganizationalUnitName,
        DnType::CustomDnType(vec![2, 5, 4, 11]),
    );
    for (unit, code) in [(unit, 0), (another, 1)] {
        foreign.distinguished_name.push(unit, "unit");
        let certificate = foreign.self_signed(&key).expect("a certificate");
        fs::write(here.join("ca.crt"), certificate.pem()).expect("written");
        fs::write(here.join("ca.key"), key.serialize_pem()).expect("written");
        let ended = run(here, "tls member db --renew --ca-cert ca.crt");
        assert_eq!(ended.code, code, "{}", ended.stderr);
        assert_eq!(ended.stderr.contains("members would not accept"), code == 1);
    }
}

#[test]
fn certificates_are_explained_in_words() {
    let directory = with_authority();
    let here = directory.path();
    done(here, "tls member db");
    done(here, "tls client alice --role viewer --namespace shop");
    fs::copy(here.join("tls/db.key"), here.join("tls/alice.key")).expect("copied");
    let all = done(here, "tls show");
    for line in [
        "file:         tls/alice.crt",
        "purpose:      for clients only",
        "identity:     viewer in the namespace shop",
        "key:          tls/alice.key does not fit: it is another certificate's",
        "file:         tls/ca.crt",
        "purpose:      a certificate authority",
        "key:          tls/ca.key fits",
        "purpose:      for members: they are servers, and clients of each other",
        "identity:     a member of the cluster",
        "reached as:   db, localhost, 127.0.0.1, ::1",
    ] {
        assert!(all.lines().any(|shown| shown == line), "{line}\n{all}");
    }
    assert!(all.contains(", ends in 365 days\n"), "{all}");
}

#[test]
fn certificates_of_other_makers_are_explained_too() {
    let directory = tempfile::tempdir().expect("a directory");
    let here = directory.path();
    fs::write(here.join("www.pem"), OF_OPENSSL).expect("written");
    let text = done(here, "tls show www.pem");
    assert!(text.contains("no identity of Anneal: "), "{text}");
    assert!(text.contains("for servers only"), "{text}");
    assert!(text.contains("there is no www.key"), "{text}");
    assert_eq!(
        shown(here, "www.pem")["fingerprint"],
        FINGERPRINT_BY_OPENSSL
    );

    let key = KeyPair::generate().expect("a key");
    let mut old = CertificateParams::default();
    old.not_after = date_time_ymd(2001, 1, 1);
    let old = old.self_signed(&key).expect("a certificate");
    fs::write(here.join("old.der"), old.der()).expect("written");
    fs::write(here.join("old.key"), key.serialize_pem()).expect("written");
    let text = done(here, "tls show old.der");
    assert!(text.contains("2001-01-01T00:00:00Z, ended "), "{text}");
    assert!(text.contains("old.key fits"), "{text}");

    // What can be read is shown, whatever is beside it.
    fs::write(here.join("noise"), "noise").expect("written");
    let ended = run(here, "tls show old.key noise missing www.pem");
    assert_eq!(ended.code, 1);
    assert!(
        ended.stdout.contains(FINGERPRINT_BY_OPENSSL),
        "{}",
        ended.stdout
    );
    for says in [
        "old.key is a private key",
        "noise: this is no certificate",
        "cannot read missing",
    ] {
        assert!(ended.stderr.contains(says), "{}", ended.stderr);
    }
}
