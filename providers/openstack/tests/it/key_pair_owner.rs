//! Tests that a key pair stays with the user who created it, regardless of which user runs the next
//! operation.

use anneal_openstack_fake::Fault;
use serde_json::json;

use crate::engine::{Engine, KEY_PAIR, PUBLIC_KEY};
use crate::support::{Cloud, done};

#[tokio::test]
async fn colleague_neither_regenerates_nor_deletes_a_key_pair() {
    let cloud = Cloud::start().await;
    let (owner, fake) = Engine::on(&cloud);
    fake.add_project_member("bob");
    let bob = owner.as_user("bob", "demo");
    let properties = json!({ "name": "key", "save_private_key": true });
    let pair = owner.create("pair", KEY_PAIR, properties).await;
    let assert_untouched = async || {
        for mut stored in [pair.clone(), pair.clone().in_first_release_format()] {
            assert_eq!(bob.exists(&stored).await, Ok(true));
            stored.made = done(
                bob.update(&stored)
                    .await
                    .expect("the update should succeed"),
            );
            assert_eq!(stored.made.attributes, pair.made.attributes);
            assert_eq!(stored.made.physical_id, "key");
            let failure = bob
                .delete(&stored)
                .await
                .expect_err("Bob should not be able to delete the pair");
            assert!(failure.message.contains("belongs to user"), "{failure}");
        }
    };
    // Bob is not an admin, so the fake cloud searches only his own key pairs, whatever `user_id` he
    // sends. The provider must not conclude from "not found" that the other user's key pair was
    // deleted.
    assert_untouched().await;
    let properties = json!({ "name": "key", "public_key": PUBLIC_KEY });
    let bobs_own = bob.create("own", KEY_PAIR, properties).await;
    assert_untouched().await;
    // Repeat the check with a 403, which is how a real Nova's default policy responds to a request
    // for another user's key pair.
    fake.fault(Fault::on("compute", "*", "/os-keypairs/").refused(403));
    assert_untouched().await;
    fake.clear_faults();
    assert_eq!(bob.exists(&bobs_own).await, Ok(true));
    assert_eq!(owner.exists(&pair).await, Ok(true));
}

#[tokio::test]
async fn administrator_reads_and_deletes_the_owners_key_pair() {
    let cloud = Cloud::start().await;
    let (owner, fake) = Engine::on(&cloud);
    let admin = owner.as_user("admin", "demo");
    let pair = owner
        .create("pair", KEY_PAIR, json!({ "name": "key" }))
        .await;
    assert_eq!(admin.exists(&pair).await, Ok(true));
    admin
        .delete(&pair)
        .await
        .expect("the delete should succeed");
    assert_eq!(fake.inventory()["keypairs"], json!([]));
    assert_eq!(admin.exists(&pair).await, Ok(false));
    assert_eq!(owner.exists(&pair).await, Ok(false));
}
