//! The life of one of each lesser type: made, seen as it was declared, changed in place or replaced, deleted. On the stand-in, and on a
//! real cloud by `make test-openstack`, if it knows the administrator's credentials.

mod balancers;
mod lost;
mod networks;
mod people;
mod servers;

use crate::support::{Cloud, done, found, told};
use anneal_provider::{Applied, Made, Observed};
use serde_json::{Value, json};

/// An id that nothing has.
const NOBODY: &str = "00000000-0000-4000-8000-000000000000";

/// What becomes of one object.
struct Life {
    type_name: &'static str,
    made_of: Value,
    /// Properties that change in place, and what the service tells of the object then.
    changed: Value,
    shows: Value,
    /// Properties that ask for a successor.
    replaced: Value,
}

/// The properties with others in their place.
fn with(properties: &Value, others: &Value) -> Value {
    let mut all = properties.clone();
    for (name, value) in others.as_object().into_iter().flatten() {
        all[name.as_str()] = value.clone();
    }
    all
}

/// Whether `whole` has all that `part` says.
fn has(whole: &Value, part: &Value) -> bool {
    match (whole, part) {
        (Value::Object(whole), Value::Object(part)) => part
            .iter()
            .all(|(key, value)| whole.get(key).is_some_and(|there| has(there, value))),
        // Neutron tells some numbers as texts.
        (Value::String(whole), Value::Number(part)) => *whole == part.to_string(),
        (whole, part) => whole == part,
    }
}

impl Life {
    /// All but its end.
    async fn lived(&self, cloud: &Cloud) -> Made {
        let (name, type_name) = (self.type_name, self.type_name);
        let made = cloud.create(name, type_name, &self.made_of).await;
        let read = found(cloud.read(name, type_name, &made).await);
        assert_eq!(told(&read), Vec::<String>::new(), "{name} has not drifted");
        let again = done(cloud.update(name, type_name, &made, &self.made_of).await);
        assert_eq!(again.physical_id, made.physical_id, "{name} is the same");

        let changed = with(&self.made_of, &self.changed);
        let made = done(cloud.update(name, type_name, &again, &changed).await);
        assert_eq!(
            made.physical_id, again.physical_id,
            "{name} is changed in place"
        );
        let read = found(cloud.read(name, type_name, &made).await);
        assert_eq!(told(&read), Vec::<String>::new(), "{name} has not drifted");
        let shows = &read.made.attributes["show"];
        assert!(has(shows, &self.shows), "{name} shows {shows}");

        if self.replaced != json!({}) {
            let other = with(&changed, &self.replaced);
            let replaced = cloud.update(name, type_name, &made, &other).await;
            assert!(
                matches!(replaced, Applied::NeedsReplace { .. }),
                "{name}: {replaced:?}"
            );
        }
        made
    }

    /// From its creation to its end.
    async fn live(&self, cloud: &Cloud) {
        let made = self.lived(cloud).await;
        self.end(cloud, &made).await;
    }

    async fn end(&self, cloud: &Cloud, made: &Made) {
        let (name, type_name) = (self.type_name, self.type_name);
        cloud.delete(name, type_name, made).await;
        let read = cloud.read(name, type_name, made).await;
        assert!(matches!(read, Observed::Absent { .. }), "{name} is gone");
        // Who deletes what is gone has nothing to do.
        cloud.delete(name, type_name, made).await;
    }
}

fn life(
    type_name: &'static str,
    made_of: Value,
    changed: Value,
    shows: Value,
    replaced: Value,
) -> Life {
    Life {
        type_name,
        made_of,
        changed,
        shows,
        replaced,
    }
}

/// A name that nobody else uses.
fn own(cloud: &Cloud, word: &str) -> String {
    cloud.call(word).instance_id
}
