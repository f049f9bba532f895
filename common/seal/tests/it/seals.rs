//! What is sealed is opened by whoever has the key, at its place, and by nobody else.

use std::{fs, path::PathBuf};

use anneal_seal::{KeyError, Master, Seals, WriteKey, Writer, is_sealed};
use proptest::prelude::*;
use tempfile::TempDir;

const TEXT: &[u8] = b"correct horse battery staple";

fn master(letter: char) -> Master {
    Master::of(&letter.to_string().repeat(32)).expect("a key")
}

fn file() -> (TempDir, PathBuf) {
    let directory = TempDir::new().expect("a directory");
    let path = directory.path().join("KEYS");
    (directory, path)
}

#[test]
fn a_secret_is_in_no_byte_and_comes_back_after_a_restart() {
    let (_directory, path) = file();
    let seals = Seals::open(&path, &[master('a')]).expect("new keys");
    let sealed = seals.seal(b"row", TEXT);
    let shows = |bytes: &[u8]| {
        bytes
            .windows(7)
            .any(|part| TEXT.windows(7).any(|it| it == part))
    };
    assert!(is_sealed(&sealed) && !shows(&sealed));
    let keys = fs::read(&path).expect("a file");
    let given = seals.give();
    assert!(
        !keys
            .windows(8)
            .any(|part| given[0].1.windows(8).any(|it| it == part))
    );

    let again = Seals::open(&path, &[master('a')]).expect("the same keys");
    assert_eq!(again.unseal(b"row", sealed).expect("it opens"), TEXT);
}

#[test]
fn without_its_key_or_at_another_place_nothing_opens() {
    let (_directory, path) = file();
    let seals = Seals::open(&path, &[master('a')]).expect("new keys");
    let sealed = seals.seal(b"row", TEXT);
    assert!(seals.unseal(b"other row", sealed.clone()).is_err());
    assert!(Seals::default().unseal(b"row", sealed.clone()).is_err());
    let no_key = Seals::open(&path, &[]).err();
    assert!(matches!(no_key, Some(KeyError::NoKey(_))), "{no_key:?}");
    let wrong = Seals::open(&path, &[master('b')]).err();
    assert!(matches!(wrong, Some(KeyError::WrongKey(_))), "{wrong:?}");

    let given = Seals::given(&seals.give()).expect("keys");
    assert_eq!(given.unseal(b"row", sealed).expect("it opens"), TEXT);
}

#[test]
fn a_new_master_key_seals_anew_and_opens_what_is_there() {
    let (_directory, path) = file();
    let seals = Seals::open(&path, &[master('a')]).expect("new keys");
    let (before, old) = (seals.current(), seals.seal(b"row", TEXT));
    assert!(!seals.renew(&master('a')).expect("nothing to do"));
    assert!(seals.renew(&master('b')).expect("a new key"));
    assert_ne!(seals.current(), before);
    let new = seals.seal(b"row", TEXT);

    assert!(
        Seals::open(&path, &[master('a')]).is_err(),
        "the old key opens nothing"
    );
    // An administrator who has not told a member yet lists both.
    let both = Seals::open(&path, &[master('c'), master('b')]).expect("the second opens");
    for sealed in [old, new] {
        assert_eq!(both.unseal(b"row", sealed).expect("it opens"), TEXT);
    }
    assert!(
        Seals::open(&path, &[master('c')]).is_ok(),
        "the first seals"
    );
}

#[test]
fn processes_that_share_a_directory_open_what_the_others_seal() {
    let directory = TempDir::new().expect("a directory");
    let file = |name: &str| directory.path().join(name);
    let one = Seals::open(&file("KEYS-1"), &[master('a')]).expect("new keys");
    let other = Seals::open(&file("KEYS-2"), &[master('a')]).expect("new keys");
    let stranger = Seals::open(&file("KEYS-3"), &[master('b')]).expect("new keys");
    let sealed = one.seal(b"row", TEXT);
    assert_eq!(
        other.unseal(b"row", sealed.clone()).expect("it opens"),
        TEXT
    );
    assert!(stranger.unseal(b"row", sealed.clone()).is_err());

    // Each has its own file, and so loses nothing when another gets a new key.
    assert!(other.renew(&master('c')).expect("a new key"));
    let again = Seals::open(&file("KEYS-1"), &[master('a')]).expect("the same keys");
    assert_eq!(again.unseal(b"row", sealed).expect("it opens"), TEXT);
    assert_eq!(again.first(), one.first());
    let new = other.seal(b"row", TEXT);
    assert!(one.unseal(b"row", new.clone()).is_err());
    assert!(one.renew(&master('c')).expect("a new key"));
    assert_eq!(one.unseal(b"row", new).expect("it opens"), TEXT);
}

#[test]
fn who_is_given_a_key_to_write_can_do_nothing_else_with_it() {
    let (_dir, path) = file();
    let seals = Seals::open(&path, &[master('a')]).unwrap();
    let given = serde_json::to_string(&seals.write_key().unwrap()).unwrap();
    for (_, data_key) in seals.give() {
        let told = serde_json::to_string(&data_key).unwrap();
        assert!(!given.contains(&told), "the data key is not given away");
    }
    let writer = serde_json::from_str::<WriteKey>(&given).unwrap().writer();
    let sealed = writer.seal(b"place", b"swordfish");
    assert_eq!(sealed.len(), 9 + Writer::OVERHEAD_BYTES);
    assert!(!sealed.windows(9).any(|part| part == b"swordfish"));

    // The key changes meanwhile, and members start anew.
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
        "without a key"
    );
    assert!(Seals::default().write_key().is_none());
}

#[test]
fn plain_bytes_of_before_are_read_as_they_are() {
    let (_directory, path) = file();
    let seals = Seals::open(&path, &[master('a')]).expect("new keys");
    for plain in [&b""[..], &b"\x0a\x01a"[..]] {
        assert_eq!(seals.unseal(b"row", plain.to_vec()).expect("plain"), plain);
        assert_eq!(Seals::default().seal(b"row", plain), plain);
    }
}

#[test]
fn what_is_no_key_is_refused_with_what_to_do() {
    for text in ["", " \n", "short"] {
        let why = Master::list(text).expect_err("no key").to_string();
        assert!(why.contains("openssl rand -hex 32"), "{why}");
    }
    let (_directory, path) = file();
    fs::write(&path, "no keys").expect("a file");
    let why = Seals::open(&path, &[master('a')]).err();
    assert!(matches!(why, Some(KeyError::Damaged(_))), "{why:?}");
    assert_eq!(format!("{:?}", master('a')), "Master(…)");
}

proptest! {
    #[test]
    fn spoilt_bytes_never_open(at in any::<prop::sample::Index>(), bit in 0..8u8, cut in any::<prop::sample::Index>()) {
        let (_directory, path) = file();
        let seals = Seals::open(&path, &[master('a')]).expect("new keys");
        let sealed = seals.seal(b"row", TEXT);
        let mut spoilt = sealed.clone();
        let at = at.index(sealed.len());
        spoilt[at] ^= 1 << bit;
        if at > 0 {
            prop_assert!(seals.unseal(b"row", spoilt).is_err());
        }
        let cut = cut.index(sealed.len() - 1) + 1;
        prop_assert!(seals.unseal(b"row", sealed[..cut].to_vec()).is_err());
    }
}
