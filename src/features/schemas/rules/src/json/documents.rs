//! [`Documents`]: finds the target of a `$ref` in a schema and its references. Nothing is fetched.
//!
//! The crate `referencing` resolves addresses, and has the metaschemas. Its own index does not fit a registry: here, each
//! document has its own names for its references, and a stored schema must load even if its ids break the specification.

use super::dialect::Dialect;
use super::value::Json;
use crate::invalid;
use crate::parsed::Referenced;
use crate::revision::Revision;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use referencing::{meta, uri};
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::ptr;
use std::sync::LazyLock;
use thalweg_proto::ApiError;

/// The keywords whose value is a reference.
pub(super) const REFERENCES: [&str; 3] = ["$ref", "$dynamicRef", "$recursiveRef"];
/// The address of a document without an id. Its folders keep `../a.json` apart from `a.json`.
const NO_ADDRESS: &str = "thalweg:/0/1/2/3/4/5/6/7/8/9/a/b/c/d/e/f/";
/// The most bytes of an id against which addresses are resolved. Each of them gets a copy.
const MAX_BASE_BYTES: usize = 512;
/// The most schemas with an id.
const MAX_RESOURCES: usize = 100_000;
/// The most schemas that are tried for an address of which only the last segment is known.
const MAX_GUESSES: usize = 16;
/// Characters that people write in addresses, although a URI cannot have them.
const NOT_IN_URI: &AsciiSet =
    &CONTROLS.add(b' ').add(b'<').add(b'>').add(b'{').add(b'}').add(b'|').add(b'\\');

static METASCHEMAS: LazyLock<Vec<Json>> = LazyLock::new(|| {
    let all = [
        &meta::DRAFT4,
        &meta::DRAFT6,
        &meta::DRAFT7,
        &meta::DRAFT201909,
        &meta::DRAFT201909_APPLICATOR,
        &meta::DRAFT201909_CONTENT,
        &meta::DRAFT201909_CORE,
        &meta::DRAFT201909_FORMAT,
        &meta::DRAFT201909_META_DATA,
        &meta::DRAFT201909_VALIDATION,
        &meta::DRAFT202012,
        &meta::DRAFT202012_APPLICATOR,
        &meta::DRAFT202012_CONTENT,
        &meta::DRAFT202012_CORE,
        &meta::DRAFT202012_FORMAT_ANNOTATION,
        &meta::DRAFT202012_META_DATA,
        &meta::DRAFT202012_UNEVALUATED,
        &meta::DRAFT202012_VALIDATION,
    ];
    all.iter().filter_map(|schema| Json::of_schema(&schema.to_string()).ok()).collect()
});

/// The index of a [`Resource`]. A document has the index of its root.
pub(super) type ResourceId = usize;
/// The document of the schema itself.
const OWN: ResourceId = 0;

/// A document, or a schema in it that has an id.
struct Resource<'a> {
    root: &'a Json,
    address: String,
    dialect: Dialect,
    document: ResourceId,
    parent: Option<ResourceId>,
    /// The resource against which references in this one are resolved. It is an outer one if the dialect ignores the id.
    base: ResourceId,
    /// `$recursiveAnchor` is among them, with the empty name.
    dynamic_anchors: Vec<(&'a str, &'a Json)>,
}

/// What a reference leads to.
pub(super) enum Target<'a> {
    Found(&'a Json),
    /// Only the last segment of the address fits. Earlier releases have stored schemas that rely on this.
    Guessed(&'a Json),
    /// A schema of json-schema.org that is not built in.
    Standard,
}

/// The index of a schema and of all that it uses.
#[derive(Default)]
pub(super) struct Documents<'a> {
    /// The dialect of a document without `$schema`.
    dialect: Dialect,
    resources: Vec<Resource<'a>>,
    /// The innermost resource around each object.
    owners: HashMap<*const Json, ResourceId>,
    anchors: HashMap<(ResourceId, &'a str), &'a Json>,
    /// What an address or the name of a reference means in a document, or with `None` in all documents.
    names: HashMap<(Option<ResourceId>, String), ResourceId>,
    by_last_segment: HashMap<&'a str, Vec<ResourceId>>,
    /// Each address in a reference, with the resource that has it.
    used: Vec<(&'a str, ResourceId)>,
}

impl<'a> Documents<'a> {
    pub(super) fn new(
        root: &'a Json,
        others: &'a [(Referenced<'a>, Json)],
        revision: Revision,
    ) -> Result<Self, ApiError> {
        let mut documents = Documents { dialect: Dialect::around(root, revision), ..Documents::default() };
        documents.add_document(root)?;
        let ids =
            others.iter().map(|(_, other)| documents.add_document(other)).collect::<Result<Vec<_>, _>>()?;
        if documents.used.iter().any(|(address, _)| is_standard(address)) {
            METASCHEMAS.iter().try_for_each(|schema| documents.add_document(schema).map(drop))?;
        }
        documents.name_resources();
        let others = Vec::from_iter(others.iter().map(|(referenced, _)| referenced).zip(ids));
        let by_version: HashMap<_, _> = others.iter().map(|(other, id)| (other.version, *id)).collect();
        // As in Confluent's registry, a schema can also use the references of its references.
        documents.link(OWN, &Vec::from_iter(others.iter().map(|(other, id)| (other.name, *id))));
        for (other, id) in others {
            let links = other.references.iter().filter_map(|reference| {
                Some((
                    reference.name.as_str(),
                    *by_version.get(&(reference.subject.as_str(), reference.version))?,
                ))
            });
            documents.link(id, &Vec::from_iter(links));
            documents.names.entry((None, other.name.to_owned())).or_insert(id);
            documents.by_last_segment.entry(last_segment(other.name)).or_default().push(id);
        }
        Ok(documents)
    }

    fn add_document(&mut self, root: &'a Json) -> Result<ResourceId, ApiError> {
        let document = self.resources.len();
        let mut waiting = VecDeque::from([(root, None)]);
        while let Some((schema, outer)) = waiting.pop_front() {
            let resource = self.add_schema(schema, outer);
            if resource >= MAX_RESOURCES {
                return Err(invalid(format!("the schema has more than {MAX_RESOURCES} ids")));
            }
            schema.items().iter().for_each(|item| waiting.push_front((item, Some(resource))));
            for (keyword, value) in schema.fields() {
                match keyword.as_str() {
                    "const" | "default" | "enum" | "example" | "examples" => self.add_data(value, resource),
                    "$defs" | "definitions" | "dependencies" | "dependentSchemas" | "patternProperties"
                    | "properties" => {
                        self.owners.insert(value, resource);
                        value.parts().for_each(|part| waiting.push_front((part, Some(resource))));
                    }
                    known if Dialect::default().has(known) => waiting.push_front((value, Some(resource))),
                    // It may have schemas, like `components` of OpenAPI. Their ids count last.
                    _ => waiting.push_back((value, Some(resource))),
                }
            }
        }
        Ok(document)
    }

    /// Adds a value in which ids and references mean nothing. A pointer can still lead into it.
    fn add_data(&mut self, value: &'a Json, resource: ResourceId) {
        if let Json::Object(_) = value {
            self.owners.insert(value, resource);
        }
        value.parts().for_each(|part| self.add_data(part, resource));
    }

    /// Notes the id, the anchors and the references of a schema, and returns its resource.
    fn add_schema(&mut self, schema: &'a Json, outer: Option<ResourceId>) -> ResourceId {
        let dialect = outer.map_or(self.dialect, |outer| self.resources[outer].dialect).of_inner(schema);
        let id = dialect.id_of(schema).or(schema.text_of("$id")).or(schema.text_of("id"));
        let (address, anchor) = split(id.unwrap_or_default());
        let resource = match outer {
            Some(outer) if schema.as_object().is_none() => return outer,
            Some(outer) if address.is_empty() => outer,
            _ => self.add_resource(schema, address, dialect, outer),
        };
        self.owners.insert(schema, resource);
        let base = self.resources[resource].base;
        let dynamic = schema.text_of("$dynamicAnchor");
        for name in [Some(anchor), schema.text_of("$anchor"), dynamic].into_iter().flatten() {
            self.anchors.entry((base, name)).or_insert(schema);
            self.anchors.entry((resource, name)).or_insert(schema);
        }
        self.resources[base].dynamic_anchors.extend(dynamic.map(|name| (name, schema)));
        let addresses = REFERENCES.iter().filter_map(|keyword| Some(split(schema.text_of(keyword)?).0));
        self.used.extend(addresses.filter(|address| !address.is_empty()).map(|address| (address, base)));
        resource
    }

    fn add_resource(
        &mut self,
        root: &'a Json,
        id: &'a str,
        dialect: Dialect,
        parent: Option<ResourceId>,
    ) -> ResourceId {
        let index = self.resources.len();
        let outer = parent.map(|parent| &self.resources[self.resources[parent].base]);
        let address = resolve(outer.map_or(NO_ADDRESS, |outer| &outer.address), id);
        let base = match outer {
            Some(outer) if dialect.id_of(root).is_none() || address == outer.address => outer.base,
            _ => index,
        };
        let document = outer.map_or(index, |outer| outer.document);
        let dynamic_anchors = Vec::from_iter(has_recursive_anchor(root).then_some(("", root)));
        self.resources.push(Resource { root, address, dialect, document, parent, base, dynamic_anchors });
        if !id.is_empty() {
            self.by_last_segment.entry(last_segment(id)).or_default().push(index);
        }
        index
    }

    /// Makes the ids known. Those that the specification ignores count last.
    fn name_resources(&mut self) {
        let mut resources = Vec::from_iter(self.resources.iter().enumerate());
        resources.sort_by_key(|(id, resource)| resource.base != *id);
        for (id, resource) in resources {
            if resource.base == id {
                self.names.entry((Some(resource.document), resource.address.clone())).or_insert(id);
            }
            self.names.entry((None, resource.address.clone())).or_insert(id);
        }
    }

    /// Makes the references of a document known in it: by their names, and then by their ids.
    fn link(&mut self, document: ResourceId, references: &[(&str, ResourceId)]) {
        for (name, target) in references {
            let name = split(name).0;
            for name in [resolve(&self.resources[document].address, name), name.to_owned()] {
                self.names.entry((Some(document), name)).or_insert(*target);
            }
        }
        for (_, target) in references {
            let address = &self.resources[*target].address;
            if address.len() <= MAX_BASE_BYTES {
                self.names.entry((Some(document), address.clone())).or_insert(*target);
            }
        }
    }

    fn owner(&self, schema: &Json) -> ResourceId {
        self.owners.get(&ptr::from_ref(schema)).copied().unwrap_or(OWN)
    }

    /// The resource to which a schema belongs by the specification.
    pub(super) fn resource_of(&self, schema: &Json) -> ResourceId {
        self.resources[self.owner(schema)].base
    }

    pub(super) fn dialect_of(&self, schema: &Json) -> Dialect {
        self.resources[self.owner(schema)].dialect
    }

    /// Whether a schema is in the text of the schema itself, and not in one of its references.
    pub(super) fn is_own(&self, schema: &Json) -> bool {
        self.resources[self.owner(schema)].document == OWN
    }

    pub(super) fn dynamic_anchors(&self, resource: ResourceId) -> &[(&'a str, &'a Json)] {
        &self.resources[resource].dynamic_anchors
    }

    /// The resource that an address means in another one.
    fn named(&self, address: &str, from: ResourceId) -> Option<ResourceId> {
        let from = &self.resources[from];
        let resolved = resolve(&from.address, address);
        [Some(from.document), None].into_iter().find_map(|document| {
            let get = |name: &str| self.names.get(&(document, name.to_owned())).copied();
            get(&resolved).or_else(|| get(address))
        })
    }

    /// The target of a reference in the schema `from`.
    pub(super) fn target(&self, reference: &str, from: &Json) -> Result<Target<'a>, ApiError> {
        let (address, fragment) = split(reference);
        let decoded = percent_decode_str(fragment).decode_utf8_lossy();
        let within = |resource: ResourceId| {
            let anchored = || self.anchors.get(&(resource, fragment)).copied();
            self.resources[resource].root.pointer(&decoded).or_else(anchored)
        };
        let leads_nowhere = || invalid(format!("the $ref {reference} leads nowhere"));
        let base = self.resource_of(from);
        if address.is_empty() {
            // Some generators give each schema an id, and still mean the whole document by `#`.
            let mut outer = std::iter::successors(Some(self.owner(from)), |id| self.resources[*id].parent);
            return within(base)
                .or_else(|| outer.find_map(within))
                .map(Target::Found)
                .ok_or_else(leads_nowhere);
        }
        let named = self.named(address, base);
        if let Some(schema) = named.and_then(within) {
            return Ok(Target::Found(schema));
        } else if is_standard(address) {
            return Ok(Target::Standard);
        }
        let alike = self.by_last_segment.get(last_segment(address)).into_iter().flatten();
        let mut alike = Vec::from_iter(alike.take(MAX_GUESSES).copied());
        alike.sort_unstable();
        match alike.into_iter().find_map(within) {
            Some(schema) => Ok(Target::Guessed(schema)),
            None if named.is_some() => Err(leads_nowhere()),
            None => Err(unknown(reference)),
        }
    }

    /// The names that references must have for the addresses that no document has.
    pub(super) fn unknown_addresses(&self) -> BTreeSet<String> {
        let unknown = self.used.iter().filter(|(address, from)| self.named(address, *from).is_none());
        BTreeSet::from_iter(unknown.map(|(address, from)| {
            let resolved = resolve(&self.resources[*from].address, address);
            // An inner id can give the same words another meaning.
            let is_moved = resolved != resolve(&self.resources[OWN].address, address);
            if is_moved && !resolved.starts_with("thalweg:") { resolved } else { (*address).to_owned() }
        }))
    }
}

/// The error for a reference to a document that is not there.
pub(super) fn unknown(reference: &str) -> ApiError {
    invalid(format!("the $ref {reference} is not known, and nothing is fetched; add a reference for it"))
}

pub(super) fn has_recursive_anchor(schema: &Json) -> bool {
    schema.get("$recursiveAnchor") == Some(&Json::Bool(true))
}

/// The address and the fragment of a reference.
pub(super) fn split(reference: &str) -> (&str, &str) {
    reference.split_once('#').unwrap_or((reference, ""))
}

/// Resolves an address by RFC 3986. One that is no URI stays as it is.
fn resolve(base: &str, address: &str) -> String {
    let encoded = utf8_percent_encode(address, NOT_IN_URI).to_string();
    let mut bases = [base, NO_ADDRESS].into_iter().filter(|base| base.len() <= MAX_BASE_BYTES);
    let resolved =
        bases.find_map(|base| uri::resolve_against(&referencing::Uri::parse(base).ok()?, &encoded).ok());
    resolved.map_or(encoded, |resolved| resolved.into_string())
}

fn is_standard(address: &str) -> bool {
    address.split('/').nth(2) == Some("json-schema.org")
}

fn last_segment(address: &str) -> &str {
    address.rsplit('/').next().unwrap_or(address)
}
