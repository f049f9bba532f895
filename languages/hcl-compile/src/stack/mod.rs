//! Assembles the definitions, outputs and head of a stack.

mod dependencies;
mod instances;
mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anneal_definition::value::{Entries, Value as Plain};
use anneal_definition::{
    Compiled, CompiledOutput, CompiledResource, Definition, FileContent, Fragment, Head, Limits,
    ParameterValue, body, budget, order,
};
use anneal_hcl_config::address::{ModuleInstance, ResourceMode};
use anneal_hcl_plan::{Context, Plan, ProviderInstance};
use anneal_hcl_syntax::Diagnostic;
use anneal_hcl_value::Marks;
use serde_json::json;

use self::dependencies::Dependencies;
use self::instances::Instance;
use crate::data::to_plain;
use crate::encode::encode;
use crate::symbolic::{Symbolic, unsupported};

/// The value of `language` in the head of a stack.
pub const LANGUAGE: &str = "opentofu-1.11";

/// Compiles a configuration. `plan` supplies the variables, the instance keys and the results of
/// data sources, and must cover the whole configuration.
///
/// A data source that depends on a managed resource becomes a definition even if the plan could
/// read it, so that the definitions are the same before and after an apply.
pub fn compile(context: Context<'_>, plan: &Plan) -> Result<Compiled, Diagnostic> {
    budget::metered(&Limits::default(), || {
        let compiled = compile_stack(context, plan);
        budget::spend(0).map_err(|exhausted| Diagnostic::error(exhausted.to_string()))?;
        compiled
    })
}

fn compile_stack(context: Context<'_>, plan: &Plan) -> Result<Compiled, Diagnostic> {
    settings::reject_unsupported(plan)?;
    let (instances, terms) = instances::collect(context, plan)?;
    let mut compiler = Compiler {
        context,
        symbolic: Symbolic::new(context, plan, terms),
        dependencies: Dependencies::new(context.config, plan, &instances),
        providers: BTreeMap::new(),
    };
    let resources = instances.iter().map(|instance| {
        let named = |error: Diagnostic| {
            error
                .or_at(&instance.block.span)
                .for_address(instance.address)
        };
        compiler.resource(instance).map_err(named)
    });
    let resources = sorted(resources.collect::<Result<_, _>>()?)?;
    let moved = plan.resources.iter().filter_map(|change| {
        let previous = change.previous_address.as_ref()?;
        Some((
            previous.to_resource_name(),
            change.address.to_resource_name(),
        ))
    });
    let parameters = plan.variables.iter().map(|(name, value)| {
        let declared = context.config.root().module.variables.get(name);
        let default = declared.and_then(|variable| variable.default.as_ref());
        let parameter = ParameterValue {
            value: to_plain(value).to_json(),
            hidden: value.contains_marks(),
            given: default != Some(&value.unmark().0),
        };
        (name.to_string(), parameter)
    });
    Ok(Compiled {
        head: head(context),
        environment: "{}".to_owned(),
        parameters: parameters.collect(),
        resources,
        outputs: compiler.outputs()?,
        moved: moved.collect(),
        awaiting: Vec::new(),
        custom_checks: Vec::new(),
        warnings: Vec::new(),
    })
}

struct Compiler<'a> {
    context: Context<'a>,
    symbolic: Symbolic<'a>,
    dependencies: Dependencies<'a>,
    /// The encoded configuration of each provider instance, if not empty.
    providers: BTreeMap<&'a ProviderInstance, Option<String>>,
}

impl<'a> Compiler<'a> {
    fn resource(&mut self, instance: &Instance<'a>) -> Result<CompiledResource, Diagnostic> {
        budget::credit_resource();
        let Instance { address, block, .. } = instance;
        let meta = settings::meta(block, self.dependencies.creates_first(address))?;
        let site = self.symbolic.site(&address.module)?;
        let site = site.instance(&address.key, block.repetition.expr());
        let schema = &instance.schema.block;
        let members =
            (self.symbolic).run(|| self.symbolic.body(&site, &block.body, schema, Marks::NONE))?;
        let mut references = BTreeSet::new();
        let mut properties = Entries::new();
        for (name, term) in &members {
            let plain = encode(term, &mut references).map_err(Diagnostic::error)?;
            properties.insert(name.to_string(), plain);
        }
        check_depth(body::resource_depth(&properties))?;
        let type_name = match address.resource.mode {
            ResourceMode::Data => format!("data.{}", address.resource.type_name).into(),
            _ => address.resource.type_name.clone(),
        };
        let extras = body::BodyExtras {
            external_id: None,
            provider: self.provider(instance.provider)?,
        };
        let body = body::encode_resource(&type_name, &properties, extras);
        budget::retain(body.len()).map_err(|exhausted| Diagnostic::error(exhausted.to_string()))?;
        let definition = Definition {
            type_name,
            body,
            depends_on: self
                .dependencies
                .unreferenced(address, block, &references)?,
            references: references.into_iter().collect(),
            meta: Arc::new(meta),
        };
        Ok(CompiledResource {
            name: instance.name.to_string(),
            fragment: Fragment::default(),
            definition: Some(definition),
        })
    }

    fn provider(&mut self, provider: &'a ProviderInstance) -> Result<Option<&str>, Diagnostic> {
        if !self.providers.contains_key(provider) {
            let encoded = self.encode_provider(provider)?;
            self.providers.insert(provider, encoded);
        }
        Ok(self.providers[provider].as_deref())
    }

    fn encode_provider(&self, provider: &ProviderInstance) -> Result<Option<String>, Diagnostic> {
        let address = &provider.config;
        let node = self.context.config.module(&address.module);
        let Some(block) = node.and_then(|it| it.provider_block(&address.provider, &address.alias))
        else {
            return Ok(None);
        };
        let schema = self.context.providers.provider_schema(&address.provider);
        let schema = schema.map_err(Diagnostic::error)?;
        let site = self.symbolic.site(&address.module.unkeyed_instance())?;
        let site = site.instance(&provider.key, block.for_each.as_ref());
        let body = || {
            self.symbolic
                .body(&site, &block.body, &schema.block, Marks::NONE)
        };
        let mut config = Entries::new();
        for (name, term) in self.symbolic.run(body)? {
            let rejected = |feature| unsupported(feature).at(&block.span);
            let value = term.known();
            let value = value.ok_or_else(|| rejected("a provider configured from a resource"))?;
            let is_secret = schema
                .block
                .attributes
                .get(&*name)
                .is_some_and(|it| it.has_secrets())
                || schema
                    .block
                    .blocks
                    .get(&*name)
                    .is_some_and(|it| it.block.has_secrets());
            if is_secret || value.contains_marks() {
                return Err(rejected("a secret in a provider configuration"));
            }
            config.insert(name.to_string(), to_plain(value));
        }
        let config = (!config.is_empty()).then_some(Plain::Map(config));
        check_depth(config.as_ref().map_or(0, body::provider_depth))?;
        Ok(config.map(|config| body::encode_provider(&config, None)))
    }

    fn outputs(&self) -> Result<Vec<CompiledOutput>, Diagnostic> {
        let site = self.symbolic.site(&ModuleInstance::root())?;
        let mut outputs = Vec::new();
        for (name, output) in &self.context.config.root().module.outputs {
            let mut references = BTreeSet::new();
            let term = self.symbolic.run(|| self.symbolic.output(&site, name));
            let value = term
                .and_then(|term| encode(&term, &mut references).map_err(Diagnostic::error))
                .and_then(|value| check_depth(body::output_depth(&value)).map(|()| value))
                .map_err(|error| error.or_at(&output.span))?;
            outputs.push(CompiledOutput {
                name: name.to_string(),
                description: output.description.clone(),
                body: body::encode_output(&value),
                references: references.into_iter().collect(),
            });
        }
        Ok(outputs)
    }
}

fn check_depth(depth: usize) -> Result<(), Diagnostic> {
    match depth > body::MAX_DEPTH {
        true => Err(Diagnostic::error(body::too_deep_message())),
        false => Ok(()),
    }
}

fn sorted(resources: Vec<CompiledResource>) -> Result<Vec<CompiledResource>, Diagnostic> {
    let by_name = order::by_name(&resources);
    let ranks = order::build_graph(&resources, &by_name).order();
    let ranks = ranks.map_err(|_| Diagnostic::error("the resources depend on each other"))?;
    let mut resources: Vec<_> = resources.into_iter().map(Some).collect();
    Ok(ranks
        .into_iter()
        .filter_map(|rank| resources[by_name[rank]].take())
        .collect())
}

/// Records the language, and everything besides variables that is needed to load the sources again.
fn head(context: Context<'_>) -> Head {
    let config = context.config;
    let directories = config
        .modules()
        .map(|node| (node.path.manifest_key(), &*node.directory));
    let directories: BTreeMap<_, _> = directories.collect();
    let sources = config.modules().flat_map(|node| &node.module.sources);
    let sources: BTreeMap<_, _> = sources
        .map(|source| (source.name(), source.text()))
        .collect();
    let files = sources.into_iter().map(|(path, text)| FileContent {
        path: path.to_owned(),
        content: text.as_bytes().into(),
    });
    let text =
        json!({ "language": LANGUAGE, "modules": directories, "workspace": context.workspace });
    Head {
        text: text.to_string(),
        files: files.collect(),
        written: String::new(),
    }
}
