//! Replies that overtake each other after `reorderReplies`.

use std::future::{pending, ready};
use std::sync::Arc;

use bytes::Bytes;
use hqueue_protocol::client::{ClientOptions, MAX_OUTSTANDING, RpcClient};
use hqueue_protocol::rpc::{Method, ReorderReplies};
use hqueue_protocol::server::{Call, Reply, ReplyFuture, Server, ServerOptions, Service, Session};
use tokio::net::TcpListener;

/// Echoes every call but `stalled`.
#[derive(Debug)]
struct Echo(Option<Session>);

impl Service for Echo {
    fn open(self: Arc<Self>, session: &Session) -> Option<Arc<dyn Service>> {
        Some(Arc::new(Self(Some(session.clone()))))
    }

    fn overlaps(&self, method: &[u8]) -> bool {
        method != b"command"
    }

    fn call(&self, call: Call) -> ReplyFuture {
        let result = match (&*call.method, &self.0) {
            (b"stalled", _) => return Box::pin(pending()),
            (b"reorderReplies", Some(session)) => {
                ReorderReplies::encode_result(call.protocol, &Ok(session.reorder_replies().into())).into()
            }
            _ => call.args,
        };
        Box::pin(ready(Reply::Result(vec![result])))
    }
}

#[tokio::test]
async fn stalled_puts_delay_neither_other_puts_nor_commands() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = RpcClient::new(ClientOptions::new(vec![listener.local_addr().unwrap().to_string()]));
    tokio::spawn(Server::new(ServerOptions::default(), Arc::new(Echo(None))).unwrap().run(listener, pending()));
    client.reorder_replies();
    for number in (0..=u8::MAX).take(3 * MAX_OUTSTANDING) {
        let args = Bytes::from(vec![3, 0, 1, number, 0]);
        client.start("stalled", args.clone()).await.unwrap();
        for method in ["put", "command"] {
            assert_eq!(client.call_encoded(method, args.clone()).await.unwrap(), args);
        }
    }
}
