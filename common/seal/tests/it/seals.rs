//! Tests that encrypted data can be decrypted only with the right key and context.

use std::{fs, path::PathBuf};

use anneal_seal::{KeyError, Master, Seals, WriteKey, Writer, is_sealed};
use proptest::prelude::*;
use tempfile::TempDir;

const PLAINTEXT: &[u8] = b"correct horse battery staple";

fn master(letter: char) -> Master {
    Master::from_secret(&letter.to_string().repeat(32)).expect("the master key is valid")
}

fn temp_key_path() -> (TempDir, PathBuf) {
    let directory = TempDir::new().expect("failed to create a temporary directory");
    let path = directory.path().join("KEYS");
    (directory, path)
}

#[test]
fn ciphertext_hides_plaintext_and_decrypts_after_reopening() {
    let (_directory, path) = temp_key_path();
    let seals = Seals::open(&path, &[master('a')]).expect("failed to create the key file");
    let sealed = seals.seal(b"row", PLAINTEXT);
    let leaks_plaintext = |bytes: &[u8]| {
        bytes
            .windows(7)
            .any(|part| PLAINTEXT.windows(7).any(|window| window == part))
    };
    assert!(is_sealed(&sealed) && !leaks_plaintext(&sealed));
    let keys = fs::read(&path).expect("failed to read the key file");
    let given = seals.give();
    assert!(
        !keys
            .windows(8)
            .any(|part| given[0].1.windows(8).any(|window| window == part))
    );

    let reopened = Seals::open(&path, &[master('a')]).expect("failed to reopen the key file");
    assert_eq!(
        reopened.unseal(b"row", sealed).expect("failed to decrypt"),
        PLAINTEXT
    );
}

#[test]
fn decryption_fails_with_wrong_key_or_context() {
    let (_directory, path) = temp_key_path();
    let seals = Seals::open(&path, &[master('a')]).expect("failed to create the key file");
    let sealed = seals.seal(b"row", PLAINTEXT);
    let error = seals.unseal(b"other row", sealed.clone()).unwrap_err();
    assert!(
        error.to_string().contains("integrity check failed"),
        "{error}"
    );
    let error = Seals::default().unseal(b"row", sealed.clone()).unwrap_err();
    assert!(error.to_string().contains("is missing"), "{error}");
    let no_key = Seals::open(&path, &[]).err();
    assert!(matches!(no_key, Some(KeyError::NoKey(_))), "{no_key:?}");
    let wrong = Seals::open(&path, &[master('b')]).err();
    assert!(matches!(wrong, Some(KeyError::WrongKey(_))), "{wrong:?}");

    let given = Seals::given(&seals.give()).expect("keys");
    assert_eq!(
        given.unseal(b"row", sealed).expect("failed to decrypt"),
        PLAINTEXT
    );
}

#[test]
fn rotation_uses_new_data_key_and_keeps_old_data_readable() {
    let (_directory, path) = temp_key_path();
    let seals = Seals::open(&path, &[master('a')]).expect("failed to create the key file");
    let (before, old) = (seals.current(), seals.seal(b"row", PLAINTEXT));
    assert!(
        !seals
            .renew(&master('a'))
            .expect("failed to renew with the same key")
    );
    assert!(
        seals
            .renew(&master('b'))
            .expect("failed to rotate the master key")
    );
    assert_ne!(seals.current(), before);
    let new = seals.seal(b"row", PLAINTEXT);

    assert!(
        matches!(
            Seals::open(&path, &[master('a')]),
            Err(KeyError::WrongKey(_))
        ),
        "the old master key should be rejected"
    );
    // During a rotation, the operator lists both the new and the old master key.
    let both = Seals::open(&path, &[master('c'), master('b')])
        .expect("the second master key should unwrap the key file");
    for sealed in [old, new] {
        assert_eq!(
            both.unseal(b"row", sealed).expect("failed to decrypt"),
            PLAINTEXT
        );
    }
    assert!(
        Seals::open(&path, &[master('c')]).is_ok(),
        "the key file should be rewrapped with the first master key"
    );
}

#[test]
fn processes_sharing_a_directory_decrypt_each_others_data() {
    let directory = TempDir::new().expect("failed to create a temporary directory");
    let file = |name: &str| directory.path().join(name);
    let one = Seals::open(&file("KEYS-1"), &[master('a')]).expect("failed to create the key file");
    let other =
        Seals::open(&file("KEYS-2"), &[master('a')]).expect("failed to create the key file");
    let stranger =
        Seals::open(&file("KEYS-3"), &[master('b')]).expect("failed to create the key file");
    let sealed = one.seal(b"row", PLAINTEXT);
    assert_eq!(
        other
            .unseal(b"row", sealed.clone())
            .expect("failed to decrypt"),
        PLAINTEXT
    );
    assert!(stranger.unseal(b"row", sealed.clone()).is_err());

    // `one` and `other` simulate two processes with separate key files. Rotating the master key of
    // `other` must not affect the file of `one`, which still opens with the old master key.
    assert!(
        other
            .renew(&master('c'))
            .expect("failed to rotate the master key")
    );
    let reopened =
        Seals::open(&file("KEYS-1"), &[master('a')]).expect("failed to reopen the key file");
    assert_eq!(
        reopened.unseal(b"row", sealed).expect("failed to decrypt"),
        PLAINTEXT
    );
    assert_eq!(reopened.first(), one.first());
    let new = other.seal(b"row", PLAINTEXT);
    assert!(one.unseal(b"row", new.clone()).is_err());
    assert!(
        one.renew(&master('c'))
            .expect("failed to rotate the master key")
    );
    assert_eq!(
        one.unseal(b"row", new).expect("failed to decrypt"),
        PLAINTEXT
    );
}

#[test]
fn write_key_encrypts_without_exposing_the_data_key() {
    let (_dir, path) = temp_key_path();
    let seals = Seals::open(&path, &[master('a')]).unwrap();
    let given = serde_json::to_string(&seals.write_key().unwrap()).unwrap();
    for (_, data_key) in seals.give() {
        let serialized_key = serde_json::to_string(&data_key).unwrap();
        assert!(
            !given.contains(&serialized_key),
            "the write key must not contain the data key"
        );
    }
    let writer = serde_json::from_str::<WriteKey>(&given).unwrap().writer();
    let sealed = writer.seal(b"place", b"swordfish");
    assert_eq!(sealed.len(), 9 + Writer::OVERHEAD_BYTES);
    assert!(!sealed.windows(9).any(|part| part == b"swordfish"));

    // Rotate the master key, then simulate a restart.
    seals.renew(&master('b')).unwrap();
    let seals = Seals::open(&path, &[master('b')]).unwrap();
    assert_eq!(
        seals.unseal_written(b"place", &sealed).unwrap(),
        b"swordfish"
    );
    assert!(seals.unseal_written(b"other", &sealed).is_err());
    for cut in 0..sealed.len() {
        assert!(seals.unseal_written(b"place", &sealed[..cut]).is_err());
    }
    assert!(
        Seals::default().unseal_written(b"place", &sealed).is_err(),
        "decryption should fail without a key"
    );
    assert!(Seals::default().write_key().is_none());
}

#[test]
fn unencrypted_data_passes_through_unchanged() {
    let (_directory, path) = temp_key_path();
    let seals = Seals::open(&path, &[master('a')]).expect("failed to create the key file");
    for plain in [&b""[..], &b"\x0a\x01a"[..]] {
        assert_eq!(seals.unseal(b"row", plain.to_vec()).expect("plain"), plain);
        assert_eq!(Seals::default().seal(b"row", plain), plain);
    }
}

#[test]
fn comment_and_byte_order_mark_only_decrypt() {
    let (key, comment) = ("a".repeat(32), "#".repeat(40));
    for text in [
        format!("{comment}\n# short\n{key}"),
        format!("\u{feff}{key}"),
    ] {
        let legacy = Master::from_secret(text.lines().next().unwrap()).unwrap();
        assert_eq!(Master::parse_list(&text).unwrap(), [master('a'), legacy]);
    }
    assert!(Master::parse_list(&format!("#{key}\n")).is_ok());
}

#[test]
fn invalid_keys_are_rejected_with_a_hint() {
    for text in [
        "",
        " \n",
        "short",
        "# This comment is as long as a real key",
    ] {
        let error = Master::parse_list(text)
            .expect_err("the key should be rejected")
            .to_string();
        assert!(error.contains("openssl rand -hex 32"), "{error}");
    }
    let (_directory, path) = temp_key_path();
    fs::write(&path, "no keys").expect("failed to write the key file");
    let error = Seals::open(&path, &[master('a')]).err();
    assert!(matches!(error, Some(KeyError::Damaged(_))), "{error:?}");
    assert_eq!(format!("{:?}", master('a')), "Master(…)");
}

proptest! {
    #[test]
    fn spoilt_bytes_never_open(at in any::<prop::sample::Index>(), bit in 0..8u8, cut in any::<prop::sample::Index>()) {
        let (_directory, path) = temp_key_path();
        let seals = Seals::open(&path, &[master('a')]).expect("failed to create the key file");
        let sealed = seals.seal(b"row", PLAINTEXT);
        let mut corrupted = sealed.clone();
        let at = at.index(sealed.len());
        corrupted[at] ^= 1 << bit;
        if at > 0 {
            prop_assert!(seals.unseal(b"row", corrupted).is_err());
        }
        let cut = cut.index(sealed.len() - 1) + 1;
        prop_assert!(seals.unseal(b"row", sealed[..cut].to_vec()).is_err());
    }
}
