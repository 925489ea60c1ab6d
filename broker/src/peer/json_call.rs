//! Calls between brokers whose arguments and results are JSON, so that they need no place in the IDL.

use std::marker::PhantomData;
use std::time::Duration;

use hqueue_protocol::rpc::{Arguments, Method};
use serde::Serialize;
use serde::de::DeserializeOwned;
use thrift::protocol::{TFieldIdentifier, TInputProtocol, TOutputProtocol, TType};

use super::client::Peer;
use super::routing::Router;
use crate::refusal::Refusal;

const BROADCAST_TIMEOUT: Duration = Duration::from_secs(10);

/// The arguments of such a call.
pub trait Question: Clone + Serialize + DeserializeOwned + Send + Sync + 'static {
    const NAME: &'static str;
    const AT_OWNER: &'static str;
    type Answer: Serialize + DeserializeOwned;
}

#[derive(Debug)]
pub struct JsonCall<Q>(PhantomData<Q>);

/// Sent in field 1.
#[derive(Debug)]
pub struct JsonArgs<Q>(pub Q);

impl<Q: Question> Method for JsonCall<Q> {
    const NAME: &'static str = Q::NAME;
    const AT_OWNER: &'static str = Q::AT_OWNER;
    type Args = JsonArgs<Q>;
    type Success = String;
}

impl<Q: Question> JsonCall<Q> {
    pub fn encode(answer: &Q::Answer) -> Result<String, Refusal> {
        serde_json::to_string(answer).map_err(Refusal::failed)
    }
}

impl<Q: Serialize + DeserializeOwned + Send + Sync + 'static> Arguments for JsonArgs<Q> {
    fn write_fields(&self, out: &mut dyn TOutputProtocol) -> thrift::Result<()> {
        out.write_field_begin(&TFieldIdentifier::new("question", TType::String, 1))?;
        out.write_bytes(&serde_json::to_vec(&self.0).map_err(std::io::Error::from)?)?;
        out.write_field_end()
    }

    fn read(input: &mut dyn TInputProtocol) -> thrift::Result<Result<Self, &'static str>> {
        input.read_struct_begin()?;
        let json = if input.read_field_begin()?.field_type == TType::String { input.read_bytes()? } else { Vec::new() };
        Ok(serde_json::from_slice(&json).map(Self).map_err(|_| "question"))
    }
}

pub async fn ask<Q: Question>(peer: &Peer, question: Q) -> Result<Q::Answer, Refusal> {
    let json = peer.call::<JsonCall<Q>>(&JsonArgs(question)).await?;
    serde_json::from_str(&json).map_err(Refusal::failed)
}

/// The answers of the other brokers that know the question. Fails unless each of them answers.
pub async fn ask_each<Q: Question>(router: &Router, question: Q) -> Result<Vec<Q::Answer>, Refusal> {
    let answers = router.gather::<JsonCall<Q>>(&JsonArgs(question), BROADCAST_TIMEOUT).await?;
    answers.iter().map(|json| serde_json::from_str(json).map_err(Refusal::failed)).collect()
}

/// The answers of the other brokers, and a warning for each that gave none.
pub async fn ask_all<Q: Question>(router: &Router, question: Q) -> (Vec<Q::Answer>, Vec<String>) {
    ask_all_within(router, question, BROADCAST_TIMEOUT).await
}

/// Like [`ask_all`], for a question that can take longer.
pub async fn ask_all_within<Q: Question>(router: &Router, question: Q, timeout: Duration) -> (Vec<Q::Answer>, Vec<String>) {
    let mut answers = Vec::new();
    let mut warnings = Vec::new();
    for (broker, reply) in router.broadcast::<JsonCall<Q>>(&JsonArgs(question), timeout).await {
        match reply.and_then(|json| serde_json::from_str(&json).map_err(Refusal::failed)) {
            Ok(answer) => answers.push(answer),
            Err(refusal) => warnings.push(format!("the figures of {broker} are missing: {refusal}")),
        }
    }
    (answers, warnings)
}
