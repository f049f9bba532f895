//! Tests for parsing an `Identity` from a certificate and rejecting malformed input.

use anneal_node::access::certificate::Identity;
use proptest::prelude::*;
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, SanType, date_time_ymd,
};
use sha2::{Digest as _, Sha256};

fn signed(parameters: &CertificateParams) -> (Vec<u8>, KeyPair) {
    let key = KeyPair::generate().expect("a key");
    let certificate = parameters.self_signed(&key).expect("a certificate");
    (certificate.der().to_vec(), key)
}

fn member() -> CertificateParams {
    let mut parameters =
        CertificateParams::new(["db.example".into(), "10.0.0.5".into(), "::1".into()])
            .expect("names");
    let uri = "anneal:member".try_into().expect("ASCII");
    parameters.subject_alt_names.push(SanType::URI(uri));
    parameters.distinguished_name = DistinguishedName::new();
    parameters
        .distinguished_name
        .push(DnType::CommonName, "db.example");
    parameters.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    parameters.not_before = date_time_ymd(2001, 9, 9);
    parameters.not_after = date_time_ymd(2100, 1, 1);
    parameters
}

#[test]
fn member_certificate_parses_all_fields() {
    let (der, key) = signed(&member());
    let identity = Identity::from_der(&der).expect("a certificate");
    let expected = Identity {
        common_name: Some("db.example".into()),
        uris: vec!["anneal:member".into()],
        dns_names: vec!["db.example".into()],
        addresses: vec!["10.0.0.5".parse().expect("v4"), "::1".parse().expect("v6")],
        not_before: 999_993_600,
        not_after: 4_102_444_800,
        for_servers: true,
        for_clients: true,
        is_authority: false,
        public_key: rcgen::PublicKeyData::subject_public_key_info(&key),
        fingerprint: Sha256::digest(&der)
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect(),
        tbs_digest: identity.tbs_digest.clone(),
    };
    assert_eq!(identity, expected);
}

#[test]
fn changed_signature_keeps_signed_part() {
    let (mut der, _) = signed(&member());
    let before = Identity::from_der(&der).expect("a certificate");
    // Flip a bit of the signature, which ends the certificate. Parsing still succeeds, because the
    // parser does not verify signatures.
    *der.last_mut().expect("bytes") ^= 1;
    let after = Identity::from_der(&der).expect("a certificate");
    assert_eq!(after.tbs_digest, before.tbs_digest);
    assert_ne!(after.fingerprint, before.fingerprint);
}

#[test]
fn server_only_and_client_only_usages_are_detected() {
    for (usage, for_servers) in [
        (ExtendedKeyUsagePurpose::ServerAuth, true),
        (ExtendedKeyUsagePurpose::ClientAuth, false),
    ] {
        let mut parameters = member();
        parameters.extended_key_usages = vec![usage];
        let identity = Identity::from_der(&signed(&parameters).0).expect("a certificate");
        assert_eq!(identity.for_servers, for_servers);
        assert_eq!(identity.for_clients, !for_servers);
    }
}

#[test]
fn ca_flag_is_detected() {
    for (is_ca, expected) in [
        (IsCa::Ca(BasicConstraints::Unconstrained), true),
        (IsCa::ExplicitNoCa, false),
    ] {
        let mut parameters = member();
        parameters.is_ca = is_ca;
        let identity = Identity::from_der(&signed(&parameters).0).expect("a certificate");
        assert_eq!(identity.is_authority, expected);
    }
}

#[test]
fn certificate_without_extensions_has_no_names_and_both_usages() {
    let mut parameters = CertificateParams::default();
    parameters.distinguished_name = DistinguishedName::new();
    let identity = Identity::from_der(&signed(&parameters).0).expect("a certificate");
    assert_eq!(identity.common_name, None);
    assert!(identity.uris.is_empty() && identity.dns_names.is_empty());
    assert!(identity.addresses.is_empty() && !identity.is_authority);
    assert!(identity.for_servers && identity.for_clients);
}

#[test]
fn malformed_or_duplicate_names_are_rejected() {
    const ALTERNATIVE_NAMES: &[u64] = &[2, 5, 29, 17];
    let names =
        |content: &[u8]| CustomExtension::from_oid_content(ALTERNATIVE_NAMES, content.to_vec());
    // Try three malformed subject alternative name extensions: an IP address of five bytes, a URI
    // that is invalid UTF-8, and content that is not a DER sequence.
    let address: &[u8] = &[0x30, 7, 0x87, 5, 1, 2, 3, 4, 5];
    for content in [address, &[0x30, 4, 0x86, 2, 0xff, 0xfe], &[1, 2, 3]] {
        let mut parameters = CertificateParams::default();
        parameters.custom_extensions = vec![names(content)];
        let read = Identity::from_der(&signed(&parameters).0);
        assert!(read.is_err(), "{content:x?}: {read:?}");
    }
    let mut parameters = member();
    let uri: &[u8] = &[0x30, 5, 0x86, 3, b'a', b':', b'b'];
    parameters.custom_extensions = vec![names(uri)];
    let read = Identity::from_der(&signed(&parameters).0);
    assert!(read.is_err(), "{read:?}");
}

#[test]
fn truncated_or_trailing_bytes_are_rejected() {
    let (mut der, _) = signed(&member());
    for length in 0..der.len() {
        assert!(Identity::from_der(&der[..length]).is_err(), "{length}");
    }
    der.push(0);
    let error = Identity::from_der(&der).expect_err("a byte too many");
    assert!(
        error.to_string().starts_with("unexpected trailing bytes"),
        "{error}"
    );
}

proptest! {
    #[test]
    fn no_bytes_break_it(at in any::<prop::sample::Index>(), byte in any::<u8>(), noise in any::<Vec<u8>>()) {
        let (mut der, _) = signed(&member());
        let at = at.index(der.len());
        der[at] = byte;
        // The mutated certificate may still parse. Parsing only has to terminate without a panic.
        let _ = Identity::from_der(&der);
        let _ = Identity::from_der(&noise);
    }
}
