//! The errors of [`Broker::start`](super::Broker::start).

use std::io;
use std::net::SocketAddr;

use hqueue_coordination::CoordinationError;
use hqueue_storage::journal::JournalError;
use hqueue_storage::store::StoreError;

use super::advertised::AdvertiseError;
use super::data_folder::DataFolderError;
use super::identity;
use super::store_kind::StoreKindError;
use crate::cluster::version::LAST_RELEASE;
use crate::options::OptionsError;

/// Why a broker did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Options(#[from] OptionsError),
    #[error(transparent)]
    DataFolder(#[from] DataFolderError),
    #[error("the metadata store cannot be opened: {0}")]
    Journal(#[from] JournalError),
    #[error(
        "the data directory {data} has queues, but their metadata ({journal}) is missing: restore that file, or move \
         {data}/queues away to start empty"
    )]
    CoordinationLost { data: String, journal: String },
    #[error(
        "the data directory {data} contains messages, but this broker was started with --store hbase: start it with \
         --store log, or with another directory"
    )]
    HasLog { data: String },
    #[error(
        "broker {name} at {address} runs {version}, which cannot be in a cluster with this version: upgrade it to {LAST_RELEASE} \
         first, or stop it. A broker that was killed is listed until its session expires"
    )]
    OldMember { name: String, address: String, version: String },
    #[error("the metadata store cannot be used: {0}")]
    Coordination(#[from] CoordinationError),
    #[error(transparent)]
    Identity(#[from] identity::IdentityError),
    #[error(transparent)]
    StoreKind(#[from] StoreKindError),
    #[error(transparent)]
    Advertise(#[from] AdvertiseError),
    #[error("the store cannot be opened: {0}")]
    Store(#[from] StoreError),
    #[error("cannot listen on {address}: {error}")]
    Listen { address: SocketAddr, error: io::Error },
    #[error("invalid server options: {0}")]
    Server(#[from] hqueue_protocol::server::BadServerOption),
}
