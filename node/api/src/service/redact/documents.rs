//! Redacts templates, environments and files.

use anneal_changes::submission::{
    StackReader as _, SubmitError, UnknownValues, each_desired, read_fragment,
};
use anneal_mask::MASK;
use anneal_proto::stored::v1::Head;
use anneal_provider_core::is_hosted;
use anneal_statemachine::row::DesiredRow;
use anneal_template::{Fragment, evaluate_partial, folder_of};
use anneal_worker::scope::visible_schemas;
use serde_json::Value;

use super::{
    Loaded, Redactor,
    external_types::ExternalTypes,
    source::{Masking, parse_template, scrub_document},
};

/// Parses a stored document. An empty string means that the stack has no such document.
fn parse(json: &str) -> Result<Value, SubmitError> {
    match json {
        "" => Ok(Value::Null),
        json => serde_json::from_str(json).map_err(SubmitError::storage),
    }
}

impl Redactor {
    fn masking(&self, folder: &str, run: impl FnOnce(&mut Masking<'_>)) {
        let Loaded {
            scanner, secrets, ..
        } = &mut *self.loaded.borrow_mut();
        run(&mut Masking {
            scanner,
            secrets,
            registry: &self.registry,
            folder,
        });
    }

    pub(super) fn scan_head(&self, head: &Head) -> Result<(), SubmitError> {
        // A Terraform configuration needs no scan. Nested templates can declare their own hidden
        // (secret) parameters, but Terraform modules cannot.
        if anneal_definition::head_language(&head.template).is_some() {
            return Ok(());
        }
        let (template, environment) = (parse(&head.template)?, parse(&head.environment)?);
        let files = head.files.iter();
        let files: Vec<(&str, &[u8])> = files.map(|it| (&*it.path, &*it.content)).collect();
        self.masking("", |masking| {
            masking.scanner.add_environment(&environment);
            masking.scan(environment, &[]);
            masking.scan(template, &files);
        });
        Ok(())
    }

    pub(super) fn scan_fragment(&self, fragment: &Fragment) -> Result<(), SubmitError> {
        let resource = parse(&fragment.text)?;
        let files = fragment.files.iter();
        let files: Vec<(&str, &[u8])> = files.map(|it| (&*it.path, &*it.content)).collect();
        self.masking("", |masking| masking.scan(resource, &files));
        Ok(())
    }

    /// Loads, on first use, the schemas of the resource types that external workers provide. Must
    /// be called before [`Self::scan_definition`].
    fn load_external_types(&self) {
        let scanner = &mut self.loaded.borrow_mut().scanner;
        scanner.external_types.get_or_insert_with(|| {
            let (declared, namespace) = self.replica.read(|state| {
                let namespace = state
                    .stack(self.stack)
                    .map(|stack| stack.row.namespace.clone());
                (
                    state.declared_types().clone(),
                    namespace.unwrap_or_default(),
                )
            });
            ExternalTypes::new(visible_schemas(&declared, &namespace).into_iter())
        });
    }

    /// Scans the definition of the group member `name` for secrets. Must be called before the
    /// member's source is redacted.
    pub(in crate::service) fn scan_member(&self, name: &str) {
        self.load_external_types();
        if let Some(desired) = self.replica.desired(self.stack, name) {
            // Ignoring an error cannot leak a secret. If the definition was not scanned, all
            // properties of a Terraform type are masked.
            let _ = self.scan_definition(&desired);
        }
    }

    /// Learns which properties of a plugin or worker type are secret. The type's schema is not
    /// available here, but the compiler has marked the secret properties in the resource's
    /// definition.
    fn scan_definition(&self, desired: &DesiredRow) -> Result<(), SubmitError> {
        let is_built_in = |name: &str| !is_hosted(name) && self.registry.schema(name).is_some();
        let digest = desired.definition.filter(|digest| {
            self.replica.read(|state| {
                let definition = state.definition(*digest);
                definition.is_none_or(|(type_name, _)| !is_built_in(type_name))
            })
        });
        let Some(digest) = digest else {
            return Ok(());
        };
        let definition = self.replica.definition(digest)?;
        let evaluated = evaluate_partial(&definition.body, &UnknownValues);
        let evaluated = evaluated.map_err(SubmitError::storage)?;
        let scanner = &mut self.loaded.borrow_mut().scanner;
        if let Some(types) = &mut scanner.external_types {
            types.add_definition(&definition.type_name, evaluated.properties);
        }
        for pointer in evaluated.sensitive {
            let mut steps = pointer.rsplit('/');
            if let Some(key) = steps.find(|step| step.parse::<usize>().is_err()) {
                scanner.add_secret_property(&key.replace("~1", "/").replace("~0", "~"));
            }
        }
        Ok(())
    }

    /// Collects the secrets in the source of every resource, including the past versions in
    /// `earlier`.
    ///
    /// Only needed if the response contains the stack's whole source. In that case, call this
    /// method before redacting anything.
    pub(in crate::service) fn scan_stack(
        &self,
        head: &Head,
        earlier: &[&DesiredRow],
    ) -> Result<(), SubmitError> {
        let for_each = |scan: &dyn Fn(&DesiredRow) -> Result<(), SubmitError>| {
            let mut result = earlier.iter().try_for_each(|desired| scan(desired));
            each_desired(&self.replica, self.stack, |_, desired| {
                if result.is_ok() {
                    result = scan(&desired);
                }
            });
            result
        };
        self.load_external_types();
        for_each(&|desired| self.scan_definition(desired))?;
        self.scan_head(head)?;
        for_each(&|desired| {
            self.scan_fragment(&read_fragment(&self.replica.blob(desired.fragment)?)?)
        })
    }

    /// Redacts a parsed template, environment or resource, and returns whether it changed.
    pub(super) fn source(&self, source: &mut Value, folder: &str) -> bool {
        let original = source.clone();
        self.masking(folder, |masking| {
            masking.document(source);
            scrub_document(masking.secrets, source);
        });
        *source != original
    }

    /// Redacts the stored JSON of a template or of one resource.
    pub(in crate::service) fn document(&self, json: &mut String) -> Result<(), SubmitError> {
        let mut source = parse(json)?;
        if self.source(&mut source, "") {
            *json = source.to_string();
        }
        Ok(())
    }

    /// Redacts an environment. Also removes the `parameter_defaults` entries that are hidden or
    /// that no template declares. Stacks can share an environment, so undeclared entries may be
    /// another stack's secrets.
    pub(in crate::service) fn environment(&self, environment: &mut Value) {
        if let Some(Value::Object(defaults)) = environment.get_mut("parameter_defaults") {
            let scanner = &self.loaded.borrow().scanner;
            defaults.retain(|name, _| scanner.is_public_parameter(name));
        }
        self.source(environment, "");
    }

    /// Redacts an included file. A template that contains secrets is returned as JSON.
    pub(in crate::service) fn file(&self, path: &str, content: &mut String) {
        let is_secret = self.loaded.borrow().scanner.is_secret_file(path);
        match (is_secret, parse_template(content)) {
            (true, _) | (_, Some(Err(_))) => MASK.clone_into(content),
            (false, Some(Ok(mut template))) => {
                let has_changed = self.source(&mut template, folder_of(path));
                // A secret may also appear in a YAML comment. Rewriting the file as JSON removes
                // all comments.
                if has_changed || self.loaded.borrow().secrets.occurs_in(content) {
                    *content = template.to_string();
                }
            }
            (false, None) => self.text(content),
        }
    }
}
