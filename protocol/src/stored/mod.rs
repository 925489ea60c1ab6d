//! The stored form of messages, which is their wire form: Thrift binary `TMessage` structs with id and partition filled in.
//!
//! ```text
//! offset  bytes                what
//!      0  0c 00 01             field 1, a struct: the id
//!      3  0a 00 01  8 bytes    its timestamp
//!     14  06 00 02  2 bytes    its sequence
//!     19  00                   end of the id
//!     20  06 00 02  2 bytes    field 2: the partition
//!     25  fields 3, 4, 5, and any above, as they came from the client
//!         00                   end of the message
//! ```
//!
//! A put is stepped over into this form once ([`PutBatch`]); a push is a call header and slices of it ([`StoredSlice`]).

mod batch;
mod call;
mod compact;
mod key_header;
mod message;
mod naming;
mod publish;
mod publish_many;
mod put;
mod put_error;
mod put_result;
mod reservation;
mod slice;
mod topics;
mod tracing_headers;
mod unknown;

pub use batch::PutBatch;
pub use call::{consume_call, fetch_result, scanner_get_result, scanner_list_result};
pub use compact::to_compact;
pub use message::{Headers, PREFIX_LEN, StoredMessage};
pub use naming::{BadNaming, DUE_HEADER, NAME_HEADER, Naming};
pub use publish::{PublishOptions, with_key_header};
pub use publish_many::{PublishPart, read_publish_many};
pub use put::{PutRequest, PutShape, queue_of_put, read_publish, read_put};
pub use put_error::PutError;
pub use put_result::{PublishOutcome, publish_many_result, put_result};
pub use reservation::PutReservation;
pub use slice::StoredSlice;
pub use topics::{MAX_TOPICS, TopicTable};
pub use tracing_headers::is_tracing_header;
pub use unknown::are_unknown_fields;
