//! A backup, streamed as a tar archive.

use axum::body::Body;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use futures_util::stream;
use hqueue_protocol::rpc;
use serde::Deserialize;

use super::extract::{Client, Query, Result, boolean, call};
use super::tar;
use crate::refusal::Refusal;
use crate::time::Moment;

routes! {
    "/backup" => get(backup),
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::IntoParams))]
#[cfg_attr(test, into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
struct BackupQuery {
    /// Leave out the messages of offline queues, instead of failing.
    #[serde(default, deserialize_with = "boolean")]
    skip_offline: bool,
}

/// Download a backup of a standalone broker
#[cfg_attr(test, utoipa::path(
    get,
    path = "/backup",
    params(BackupQuery),
    responses((status = 200, description = "A data directory as a tar archive", content_type = "application/x-tar"))
))]
async fn backup(client: Client, Query(query): Query<BackupQuery>) -> Result<Response> {
    let id = if query.skip_offline {
        call!(client.backups.open_partial(rpc::OpenPartialBackupArgs {}))?.backup.and_then(|backup| backup.id)
    } else {
        call!(client.backups.open(rpc::OpenBackupArgs {}))?.id
    };
    let download = Download { client, id: id.unwrap_or_default(), started_seconds: Moment::now().0 / 1000, has_ended: false };
    let headers = [(CONTENT_TYPE, "application/x-tar"), (CONTENT_DISPOSITION, "attachment; filename=hqueue-backup.tar")];
    Ok((headers, Body::from_stream(stream::try_unfold(download, Download::next))).into_response())
}

struct Download {
    client: Client,
    id: i64,
    started_seconds: i64,
    has_ended: bool,
}

impl Download {
    /// An error closes the connection without the final chunk, which is how the client learns of it.
    async fn next(mut self) -> Result<Option<(Vec<u8>, Self)>, Refusal> {
        if self.has_ended {
            return Ok(None);
        }
        let client = &self.client;
        let parts = call!(client.backups.read(rpc::ReadBackupArgs { id: self.id }));
        let parts = parts.inspect_err(|error| tracing::warn!(%error, "a backup has failed"))?;
        self.has_ended = parts.is_empty();
        let mut chunk = if self.has_ended { tar::END.to_vec() } else { Vec::new() };
        parts.into_iter().for_each(|part| tar::append(&mut chunk, part, self.started_seconds));
        Ok(Some((chunk, self)))
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        self.client.backend.api.backups().release(self.id);
    }
}
