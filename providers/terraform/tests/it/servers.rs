//! Providers come from mirrors and registries, which this runs itself, and only if they are what they should be.

use std::fs;

use anneal_terraform::install::{
    Constraint, Error, Installed, Origin, Places, executable, install,
};
use ring::digest::{SHA256, digest};
use serde_json::json;

use crate::host::{Host, choice, here, packed, put};
use crate::signing::Signer;
use crate::site::Site;

/// The newest of a provider, in Anneal's own folder.
async fn installed(
    places: &Places,
    source: &str,
    from: Option<&Origin>,
) -> Result<Installed, Error> {
    install(
        places,
        &source.parse().unwrap(),
        &Constraint::default(),
        from,
    )
    .await
}

async fn refusal(places: &Places, source: &str, from: Option<&Origin>) -> String {
    installed(places, source, from)
        .await
        .unwrap_err()
        .to_string()
}

fn sha256(bytes: &[u8]) -> String {
    let digest = digest(&SHA256, bytes);
    digest
        .as_ref()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

/// Puts `acme/box` 1.0.0 and 1.1.0 on a mirror.
fn mirror(site: &Site, hashes: &[String]) {
    let top = "/m/registry.terraform.io/acme/box";
    site.put(
        &format!("{top}/index.json"),
        r#"{"versions": {"1.0.0": {}, "1.1.0": {}}}"#,
    );
    let archives = json!({"archives": {here(): {"url": "box.zip", "hashes": hashes}}});
    site.put(&format!("{top}/1.0.0.json"), archives.to_string());
    let archives = json!({"archives": {"plan9_mips": {"url": "box.zip"}}});
    site.put(&format!("{top}/1.1.0.json"), archives.to_string());
    site.put(&format!("{top}/box.zip"), packed("1.0.0", "boxes"));
}

#[tokio::test]
async fn a_mirror_gives_the_newest_for_this_platform() {
    let (host, site) = (Host::new(), Site::open().await);
    // Of the contents, as `terraform providers mirror` writes it.
    let known = "h1:jyZuhjaWIRJZ2zfX04GciZw33uo0byWFJde8wfAWAiY=".to_owned();
    let packed = format!("zh:{}", sha256(&packed("1.0.0", "boxes")));
    for hashes in [vec![packed], vec!["h9:x".to_owned(), known], Vec::new()] {
        mirror(&site, &hashes);
        let origin = Origin::parse(&site.url("/m")).unwrap();
        let places = host.places(&[]);
        let installed = installed(&places, "acme/box", Some(&origin)).await.unwrap();
        assert_eq!(installed.chosen.version.to_string(), "1.0.0");
        assert_eq!(fs::read_to_string(&installed.program).unwrap(), "boxes");
        fs::remove_dir_all(places.own()).unwrap();
    }
    let box_zip = "/m/registry.terraform.io/acme/box/box.zip";
    mirror(&site, &[]);
    site.put(box_zip, "<html>");
    let origin = Origin::parse(&site.url("/m")).unwrap();
    let message = refusal(&host.places(&[]), "acme/box", Some(&origin)).await;
    assert!(
        message.contains(&format!("{} is damaged", site.url(box_zip))),
        "{message}"
    );
    for hash in ["h1:x", "zh:00", "h9:x"] {
        mirror(&site, &[hash.to_owned()]);
        let origin = Origin::parse(&site.url("/m/")).unwrap();
        let message = refusal(&host.places(&[]), "acme/box", Some(&origin)).await;
        assert!(message.contains("digest"), "{message}");
        assert_eq!(host.files_in("host/providers"), [""; 0]);
    }
}

/// Puts `acme/box` 2.0.0 into a registry, and gives the settings that name it.
fn registry(site: &Site, signer: Option<&Signer>, sums: Option<&str>) -> String {
    let (zip, name) = (packed("2.0.0", "boxes"), "terraform-provider-box_2.0.0.zip");
    let (os, arch) = (std::env::consts::OS, here());
    let arch = arch.split_once('_').unwrap().1;
    let on = json!([{"os": os, "arch": arch}]);
    let versions = json!({"versions": [
        {"version": "1.0.0", "protocols": ["4.0"], "platforms": on},
        {"version": "2.0.0", "protocols": ["5.0"], "platforms": on},
        {"version": "2.1.0", "protocols": ["5.0", "6.0"], "platforms": [{"os": "plan9", "arch": "mips"}]},
    ]});
    site.put("/v1/acme/box/versions", versions.to_string());
    let listed = format!("{}  {name}\n", sha256(&zip));
    let listed = sums.unwrap_or(&listed);
    let keys: Vec<_> = signer
        .map(|signer| json!({"ascii_armor": signer.public_key()}))
        .into_iter()
        .collect();
    let package = json!({
        "filename": name, "download_url": "/files/box.zip", "shasum": sha256(&zip),
        "shasums_url": "/files/sums", "shasums_signature_url": "/files/sums.sig",
        "signing_keys": {"gpg_public_keys": keys},
    });
    site.put(
        &format!("/v1/acme/box/2.0.0/download/{os}/{arch}"),
        package.to_string(),
    );
    site.put("/files/sums", listed);
    if let Some(signer) = signer {
        site.put("/files/sums.sig", signer.sign(listed.as_bytes()));
    }
    site.refer("/files/box.zip", "/elsewhere/box.zip");
    site.put("/elsewhere/box.zip", zip);
    format!(
        "host \"registry.terraform.io\" {{ services = {{ \"providers.v1\" = \"{}\" }} }}\n",
        site.url("/v1/")
    )
}

#[tokio::test]
async fn a_registry_is_asked_only_if_no_folder_has_one_that_fits() {
    let (host, site) = (Host::new(), Site::open().await);
    let signer = Signer::new();
    let settings = registry(&site, Some(&signer), None);
    let places = host.told(&settings).unwrap();
    put(&places.own(), "acme/box", "1.5.0", &here(), "old");
    assert_eq!(
        choice(&places, "", None).await.unwrap().version.to_string(),
        "1.5.0"
    );
    assert_eq!(site.asked(), [""; 0]);

    let chosen = choice(&places, "~> 2.0", None).await.unwrap();
    assert_eq!(chosen.version.to_string(), "2.0.0");
    assert!(!site.asked().is_empty());
    executable(&places, &chosen).await.unwrap();
    assert_eq!(site.asked(), [""; 0]);
    // Another host has nothing yet.
    let other = Host::new();
    let program = executable(&other.told(&settings).unwrap(), &chosen)
        .await
        .unwrap();
    assert_eq!(fs::read_to_string(program).unwrap(), "boxes");
}

#[tokio::test]
async fn what_a_registry_has_is_signed_by_its_key() {
    let (host, site) = (Host::new(), Site::open().await);
    let signer = Signer::new();
    let settings = registry(&site, Some(&signer), None);
    let places = host.told(&settings).unwrap();
    let known = installed(&places, "acme/box", None).await.unwrap();
    assert!(known.signed_by.is_some());
    fs::remove_dir_all(places.own()).unwrap();

    site.put("/files/sums.sig", Signer::new().sign(b"x"));
    let message = refusal(&places, "acme/box", None).await;
    assert!(
        message.contains("none of the registry's keys has signed"),
        "{message}"
    );

    registry(
        &site,
        Some(&signer),
        Some("00  terraform-provider-box_2.0.0.zip\n"),
    );
    let message = refusal(&places, "acme/box", None).await;
    assert!(message.contains("with the digest"), "{message}");

    registry(&site, Some(&signer), None);
    site.put("/elsewhere/box.zip", packed("2.0.0", "others"));
    let message = refusal(&places, "acme/box", None).await;
    assert!(message.contains("should have"), "{message}");
    assert_eq!(host.files_in("host/providers"), [""; 0]);
}

#[tokio::test]
async fn a_registry_says_what_there_is() {
    let (host, site) = (Host::new(), Site::open().await);
    let places = host.told(&registry(&site, None, None)).unwrap();
    for (constraint, part) in [
        ("~> 3.0", "that there are: 2.1.0, 2.0.0"),
        ("2.1.0", "there is 2.1.0 for plan9_mips only"),
    ] {
        let message = choice(&places, constraint, None)
            .await
            .unwrap_err()
            .to_string();
        assert!(message.contains(part), "{message}");
    }
    let message = refusal(&places, "acme/bux", None).await;
    assert!(
        message.contains("registry.terraform.io does not know it"),
        "{message}"
    );
}

#[tokio::test]
async fn a_token_goes_to_its_host_only() {
    let (host, site) = (Host::new(), Site::open().await);
    let settings = registry(&site, None, None);
    site.ask_for_token("secret");
    let message = choice(&host.told(&settings).unwrap(), "", None)
        .await
        .unwrap_err();
    assert!(message.to_string().contains("TF_TOKEN_"), "{message}");
    let settings =
        format!("{settings}\ncredentials \"registry.terraform.io\" {{ token = \"secret\" }}");
    let places = host.told(&settings).unwrap();
    assert!(!format!("{places:?}").contains("secret"));
    choice(&places, "", None).await.unwrap();

    let (host, other) = (Host::new(), Site::open().await);
    other.put("/box.zip", packed("2.0.0", "boxes"));
    site.refer("/files/box.zip", &other.url("/box.zip"));
    choice(&host.told(&settings).unwrap(), "", None)
        .await
        .unwrap();
    assert_eq!(other.asked(), ["/box.zip"]);
}

#[tokio::test]
async fn only_what_settings_include_is_asked_for() {
    let (host, site) = (Host::new(), Site::open().await);
    let hosts = registry(&site, None, None);
    for (installation, is_asked) in [
        ("direct { exclude = [\"acme/*\"] }", false),
        ("direct { include = [\"hashicorp/*\"] }", false),
        ("filesystem_mirror { path = \"/nowhere\" }", false),
        ("direct {}", true),
    ] {
        let settings = format!("{hosts}provider_installation {{ {installation} }}");
        let chosen = choice(&host.told(&settings).unwrap(), "", None).await;
        assert_eq!(chosen.is_ok(), is_asked, "{installation}: {chosen:?}");
        assert_eq!(!site.asked().is_empty(), is_asked, "{installation}");
    }
}
