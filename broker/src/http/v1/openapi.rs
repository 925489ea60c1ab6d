//! Generates `openapi.json`. The file is committed, so that only tests compile utoipa and the code that it derives.

use serde_json::Value;
use utoipa::OpenApi;
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityScheme};
use utoipa::openapi::{Content, Ref, ResponseBuilder};

use crate::http::problem::{self, Problem};

#[derive(OpenApi)]
#[openapi(
    info(title = "HQueue", description = "Publish, read and administer queues through any broker."),
    components(schemas(Problem)),
    security((), ("token" = []))
)]
struct Document;

/// Adds what all operations have in common.
fn complete(document: &mut utoipa::openapi::OpenApi) {
    let content = Content::new(Some(Ref::from_schema_name("Problem")));
    let error = ResponseBuilder::new().description("An error").content(problem::MEDIA_TYPE, content).build();
    for path in document.paths.paths.values_mut() {
        for operation in [&mut path.get, &mut path.post, &mut path.put, &mut path.patch, &mut path.delete].into_iter().flatten() {
            operation.tags = None;
            operation.responses.responses.insert("default".to_owned(), error.clone().into());
        }
    }
    document
        .components
        .get_or_insert_default()
        .add_security_scheme("token", SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer)));
}

#[test]
fn the_committed_document_describes_the_routes() {
    let groups = [
        super::cluster::Document::openapi(),
        super::backup::Document::openapi(),
        super::queues::Document::openapi(),
        super::definitions::Document::openapi(),
        super::publish::Document::openapi(),
        super::publish_many::Document::openapi(),
        super::publish_raw::Document::openapi(),
        super::messages::Document::openapi(),
        super::delayed::Document::openapi(),
        super::subscribers::Document::openapi(),
        super::paused_topics::Document::openapi(),
        super::task_history::Document::openapi(),
        super::pull::Document::openapi(),
        super::dead_letters::Document::openapi(),
        super::attempts::Document::openapi(),
        super::test_event::Document::openapi(),
        super::jobs::Document::openapi(),
        super::job_status::Document::openapi(),
        super::job_changes::Document::openapi(),
        super::figures::Document::openapi(),
    ];
    // Unlike nesting, merging keeps the operations of two groups that share a path.
    let all = groups.into_iter().reduce(utoipa::openapi::OpenApi::merge_from).unwrap();
    let mut document = Document::openapi().nest("/api/v1", all);
    complete(&mut document);
    let (path, fresh) = (concat!(env!("CARGO_MANIFEST_DIR"), "/src/http/v1/openapi.json"), document.to_pretty_json().unwrap());
    if std::env::var_os("HQUEUE_WRITE_DOCS").is_some() {
        std::fs::write(path, format!("{fresh}\n")).unwrap();
    }
    let parse = |json: &str| serde_json::from_str::<Value>(json).unwrap();
    let is_current = parse(&std::fs::read_to_string(path).unwrap()) == parse(&fresh);
    assert!(is_current, "{path} is outdated: run HQUEUE_WRITE_DOCS=1 cargo test --workspace --lib openapi");
}
