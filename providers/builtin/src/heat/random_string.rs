//! `OS::Heat::RandomString`: a secret that is generated once and then stored.

use async_trait::async_trait;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{CryptoRng, RngExt};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::internal::{InternalProvider, plan_by_digests};
use super::{id_of, imported_id, mark_internal, single_attribute};
use anneal_provider_core::call::CallContext;
use anneal_provider_core::compare::PropertyDigests;
use anneal_provider_core::failure::Failure;
use anneal_provider_core::path::PropertyPath;
use anneal_provider_core::read_values::{
    from_private, given, number, optional_text, text, to_private,
};
use anneal_provider_core::request::{
    Applied, ApplyRequest, Diagnostic, ImportRequest, ObjectState, PlanRequest, PlanResponse,
    PlannedAction, Prior, Values,
};
use anneal_provider_core::schema::{
    AttributeSchema, Constraint, Kind, Nested, OnChange, PropertySchema, Reference, TypeSchema,
};
use anneal_provider_core::value::as_integer;

/// Heat's upper bound for `length` and `min`.
const LENGTH_MAX: f64 = 512.0;
const DEFAULT_LENGTH: usize = 32;
const DEFAULT_CLASS: &str = "lettersdigits";

const LOWER: &str = "abcdefghijklmnopqrstuvwxyz";
const UPPER: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZ";
const DIGITS: &str = "0123456789";
const CLASSES: [&str; 7] = [
    DEFAULT_CLASS,
    "letters",
    "lowercase",
    "uppercase",
    "digits",
    "hexdigits",
    "octdigits",
];

/// The provider of `OS::Heat::RandomString`.
pub struct RandomStringProvider {
    schemas: Vec<TypeSchema>,
}

impl Default for RandomStringProvider {
    fn default() -> Self {
        Self {
            schemas: vec![schema()],
        }
    }
}

fn schema() -> TypeSchema {
    let min = || {
        PropertySchema::new(
            "min",
            &[Kind::Integer],
            "The minimum number of characters from this set.",
        )
        .default(1)
        .constraint(Constraint::Range {
            min: Some(1.0),
            max: Some(LENGTH_MAX),
        })
    };
    let mut schema = TypeSchema::new(
        "OS::Heat::RandomString",
        "A random string, for example a password. The string is generated once. Changing any \
         property generates a new string.",
    );
    schema.properties = vec![
        PropertySchema::new("length", &[Kind::Integer], "The length of the string.")
            .default(DEFAULT_LENGTH)
            .constraint(Constraint::Range {
                min: Some(1.0),
                max: Some(LENGTH_MAX),
            }),
        PropertySchema::new(
            "character_classes",
            &[Kind::List],
            "The character classes to draw from.",
        )
        .nested(Nested::ListOfKeys(vec![
            PropertySchema::new("class", &[Kind::String], "The name of the character class.")
                .default(DEFAULT_CLASS)
                .words(&CLASSES),
            min(),
        ])),
        PropertySchema::new(
            "character_sequences",
            &[Kind::List],
            "Custom character sets to draw from.",
        )
        .nested(Nested::ListOfKeys(vec![
            PropertySchema::new("sequence", &[Kind::String], "The characters.")
                .required()
                .constraint(Constraint::Length {
                    min: Some(1),
                    max: None,
                }),
            min(),
        ])),
        PropertySchema::new(
            "sequence",
            &[Kind::String],
            "The set of characters to generate the string from. Prefer `character_classes`.",
        )
        .words(&CLASSES),
        PropertySchema::new(
            "salt",
            &[Kind::String],
            "An arbitrary value. Changing it generates a new string.",
        ),
    ];
    for property in &mut schema.properties {
        property.update = OnChange::Replace;
    }
    schema.attributes =
        vec![AttributeSchema::new("value", Kind::String, "The generated string.").secret()];
    schema.reference = Reference::Attribute("value".to_owned());
    schema.known_elsewhere = true;
    mark_internal(&mut schema);
    schema
}

/// A character set and the minimum number of characters to draw from that set.
struct CharacterSet {
    characters: Vec<char>,
    min: usize,
}

struct StringGenerator {
    length: usize,
    sources: Vec<CharacterSet>,
}

impl StringGenerator {
    fn parse(properties: &Values) -> Result<Self, Failure> {
        let length = number(properties, "length", 32.0)?;
        let length = as_integer(&json!(length)).and_then(|length| usize::try_from(length).ok());
        let length =
            length.ok_or_else(|| Failure::refused("property `length`: an integer expected"))?;
        let mut sources = sources(properties, "character_sequences", |entry| {
            text(entry, "sequence")
        })?;
        let class = |entry: &Values| {
            let class = given(entry, "class")
                .and_then(Value::as_str)
                .unwrap_or(DEFAULT_CLASS);
            class_characters(class)
                .ok_or_else(|| Failure::refused(format!("unknown character class `{class}`")))
        };
        sources.extend(self::sources(properties, "character_classes", class)?);
        if sources.is_empty() {
            let class = optional_text(properties, "sequence")?;
            let class = class.as_deref().unwrap_or(DEFAULT_CLASS);
            let characters = class_characters(class)
                .ok_or_else(|| Failure::refused(format!("unknown character class `{class}`")))?;
            sources.push(CharacterSet {
                characters: characters.chars().collect(),
                min: 0,
            });
        }
        let min_total: usize = sources.iter().map(|source| source.min).sum();
        if min_total > length {
            return Err(Failure::refused(format!(
                "`length` ({length}) cannot be smaller than the sum of the `min` values in \
                 `character_classes` and `character_sequences` ({min_total})"
            )));
        }
        Ok(Self { length, sources })
    }

    /// Generates a string as Heat does. First picks the required number of characters (`min`) from
    /// each character set. Then picks each remaining character from a random set, and shuffles the
    /// result.
    fn generate(&self, rng: &mut impl CryptoRng) -> String {
        let mut characters = Vec::with_capacity(self.length);
        for source in &self.sources {
            characters.extend((0..source.min).map(|_| random_character(source, rng)));
        }
        while characters.len() < self.length {
            // Choose among all character sets with equal probability. Heat chooses in two steps:
            // first `character_classes` or `character_sequences`, by weight, then a set from that
            // list. The resulting distribution is the same.
            characters.push(random_character(
                &self.sources[rng.random_range(0..self.sources.len())],
                rng,
            ));
        }
        characters.shuffle(rng);
        characters.into_iter().collect()
    }
}

fn random_character(source: &CharacterSet, rng: &mut impl CryptoRng) -> char {
    *source
        .characters
        .choose(rng)
        .expect("character sets are not empty")
}

fn sources(
    properties: &Values,
    name: &str,
    characters: impl Fn(&Values) -> Result<String, Failure>,
) -> Result<Vec<CharacterSet>, Failure> {
    let wrong = || Failure::refused(format!("property `{name}`: a list of maps expected"));
    let Some(entries) = given(properties, name) else {
        return Ok(Vec::new());
    };
    let mut sources = Vec::new();
    for entry in entries.as_array().ok_or_else(wrong)? {
        let entry = entry.as_object().ok_or_else(wrong)?;
        let characters: Vec<char> = characters(entry)?.chars().collect();
        let min = given(entry, "min")
            .map_or(Some(1), as_integer)
            .and_then(|min| usize::try_from(min).ok());
        let (Some(min), false) = (min, characters.is_empty()) else {
            return Err(Failure::refused(format!(
                "property `{name}`: `sequence` must not be empty and `min` must be a \
                 non-negative integer"
            )));
        };
        sources.push(CharacterSet { characters, min });
    }
    Ok(sources)
}

fn class_characters(class: &str) -> Option<String> {
    Some(match class {
        "lettersdigits" => format!("{LOWER}{UPPER}{DIGITS}"),
        "letters" => format!("{LOWER}{UPPER}"),
        "lowercase" => LOWER.to_owned(),
        "uppercase" => UPPER.to_owned(),
        "digits" => DIGITS.to_owned(),
        "hexdigits" => format!("{DIGITS}ABCDEF"),
        "octdigits" => "01234567".to_owned(),
        _ => return None,
    })
}

/// The private data of a random string instance.
#[derive(Serialize, Deserialize)]
struct RandomStringState {
    value: String,
    made_of: PropertyDigests,
}

fn to_object(physical_id: String, state: &RandomStringState) -> ObjectState {
    ObjectState {
        physical_id,
        reference_id: Some(state.value.clone()),
        attributes: single_attribute("value", state.value.clone().into()),
        private: to_private(state),
        ..ObjectState::default()
    }
}

impl RandomStringProvider {
    fn changed(&self, previous: &PropertyDigests, properties: &Values) -> Vec<PropertyPath> {
        previous.changed(&self.schemas[0], properties)
    }
}

#[async_trait]
impl InternalProvider for RandomStringProvider {
    fn schemas(&self) -> &[TypeSchema] {
        &self.schemas
    }

    fn validate(
        &self,
        _type_name: &str,
        properties: &Values,
        unknown: &[PropertyPath],
    ) -> Vec<Diagnostic> {
        let mut diagnostics = self.schemas[0].check(properties, unknown);
        if diagnostics.is_empty()
            && unknown.is_empty()
            && let Err(failure) = StringGenerator::parse(properties)
        {
            diagnostics.push(Diagnostic {
                path: PropertyPath::property("length"),
                message: failure.message,
            });
        }
        diagnostics
    }

    fn plan(&self, request: PlanRequest<'_>) -> Result<PlanResponse, Failure> {
        let mut plan = plan_by_digests(
            &request,
            &self.schemas[0],
            OnChange::Replace,
            |state: RandomStringState| state.made_of,
        );
        if let (PlannedAction::Nothing, Some(prior)) = (&plan.action, request.prior) {
            plan.attributes = prior.attributes.cloned().unwrap_or_default();
        }
        Ok(plan)
    }

    async fn apply(
        &self,
        ctx: &CallContext,
        request: ApplyRequest<'_>,
    ) -> Result<Applied, Failure> {
        let (prior, properties) = match request {
            ApplyRequest::Delete { .. } => return Ok(Applied::Deleted),
            ApplyRequest::Create { properties, .. } => (None, properties),
            ApplyRequest::Update {
                prior, properties, ..
            } => (Some(prior), properties),
        };
        if let Some(state) =
            prior.and_then(|prior| from_private::<RandomStringState>(prior.private))
        {
            let because = self.changed(&state.made_of, properties);
            if !because.is_empty() {
                return Ok(Applied::NeedsReplace { because });
            }
            return Ok(Applied::Done(to_object(id_of(ctx, prior), &state)));
        }
        let value = StringGenerator::parse(properties)?.generate(&mut rand::rng());
        let state = RandomStringState {
            value,
            made_of: PropertyDigests::of(properties),
        };
        Ok(Applied::Done(to_object(id_of(ctx, None), &state)))
    }

    fn reference_id(&self, _ctx: &CallContext, prior: Prior<'_>) -> Option<String> {
        from_private::<RandomStringState>(prior.private).map(|state| state.value)
    }

    /// Imports the resource with the random string from the stack export. Generates a new string if
    /// the export has none.
    async fn import(
        &self,
        ctx: &CallContext,
        request: ImportRequest<'_>,
    ) -> Result<ObjectState, Failure> {
        let known = from_private::<Values>(request.private).unwrap_or_default();
        let value = match known.get("value").and_then(Value::as_str) {
            Some(value) => value.to_owned(),
            None => StringGenerator::parse(request.properties)?.generate(&mut rand::rng()),
        };
        let state = RandomStringState {
            value,
            made_of: PropertyDigests::of(request.properties),
        };
        Ok(to_object(imported_id(ctx, &request), &state))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn generate_string(properties: Value) -> Result<String, String> {
        let generator = StringGenerator::parse(properties.as_object().unwrap())
            .map_err(|failure| failure.message)?;
        Ok(generator.generate(&mut rand::rng()))
    }

    #[test]
    fn respects_length_and_minimums() {
        let properties = json!({
            "length": 20,
            "character_classes": [{"class": "uppercase", "min": 3}, {"class": "digits", "min": 4}],
            "character_sequences": [{"sequence": "!?", "min": 5}],
        });
        for _ in 0..50 {
            let value = generate_string(properties.clone()).unwrap();
            let count =
                |is: fn(char) -> bool| value.chars().filter(|character| is(*character)).count();
            assert_eq!(value.len(), 20);
            assert!(count(|c| c.is_ascii_uppercase()) >= 3, "{value}");
            assert!(count(|c| c.is_ascii_digit()) >= 4, "{value}");
            assert!(count(|c| "!?".contains(c)) >= 5, "{value}");
            assert_eq!(count(|c| c.is_ascii_lowercase()), 0, "{value}");
        }
    }

    #[test]
    fn defaults_to_32_random_alphanumeric_characters() {
        let (one, two) = (
            generate_string(json!({})).unwrap(),
            generate_string(json!({})).unwrap(),
        );
        assert_eq!(one.len(), 32);
        assert!(one.bytes().all(|byte| byte.is_ascii_alphanumeric()));
        assert_ne!(one, two);
    }

    #[test]
    fn minimums_exceeding_length_are_rejected() {
        let error =
            generate_string(json!({"length": 4, "character_classes": [{"min": 5}]})).unwrap_err();
        assert!(error.contains("cannot be smaller"), "{error}");
    }
}
