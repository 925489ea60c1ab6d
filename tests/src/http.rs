//! A client of the HTTP port, using `curl`.

use std::io::Write;
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::Broker;

#[derive(Clone, Debug)]
pub struct Http {
    origin: String,
    flags: Vec<String>,
}

#[derive(Debug)]
pub struct Reply {
    pub status: u16,
    pub head: String,
    pub body: String,
}

impl Http {
    pub fn new(broker: &Broker) -> Self {
        Self { origin: format!("http://127.0.0.1:{}", broker.http_port()), flags: Vec::new() }
    }

    pub fn with_tls(broker: &Broker, ca_file: &str) -> Self {
        Self { origin: format!("https://127.0.0.1:{}", broker.http_port()), flags: vec!["--cacert".into(), ca_file.into()] }
    }

    pub fn header(&self, header: &str) -> Self {
        Self { origin: self.origin.clone(), flags: [&self.flags[..], &["-H".into(), header.into()]].concat() }
    }

    /// A path without a leading slash is relative to `/api/v1/`.
    pub fn url(&self, path: &str) -> String {
        format!("{}{}{path}", self.origin, if path.starts_with('/') { "" } else { "/api/v1/" })
    }

    pub fn send(&self, method: &str, path: &str, body: impl ToString) -> Reply {
        let url = self.url(path);
        let mut curl = Command::new("curl");
        curl.args([
            "-q",
            "-sSi",
            "--noproxy",
            "*",
            "--max-time",
            "60",
            "-H",
            "Expect:",
            "--data-binary",
            "@-",
            "-X",
            method,
            &url,
        ]);
        let mut curl = curl.args(&self.flags).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("curl is installed");
        curl.stdin.take().unwrap().write_all(body.to_string().as_bytes()).unwrap();
        let output = String::from_utf8(curl.wait_with_output().unwrap().stdout).unwrap();
        let (head, body) = output.split_once("\r\n\r\n").unwrap_or_else(|| panic!("no response to {method} {url}"));
        Reply { status: head[9..12].parse().unwrap(), head: head.to_owned(), body: body.to_owned() }
    }

    #[track_caller]
    pub fn get(&self, path: &str) -> Value {
        self.send("GET", path, "").ok()
    }

    #[track_caller]
    pub fn post(&self, path: &str, body: impl ToString) -> Value {
        self.send("POST", path, body).ok()
    }

    /// The messages of all pages of a query.
    pub fn browse(&self, queue: &str, query: &str) -> Vec<Value> {
        let (mut messages, mut cursor) = (Vec::new(), String::new());
        loop {
            let page = self.get(&format!("queues/{queue}/messages?{query}&cursor={cursor}"));
            messages.extend_from_slice(page["messages"].as_array().unwrap());
            if page["more"] == false {
                return messages;
            }
            cursor = text(&page["cursor"]).to_owned();
        }
    }
}

impl Reply {
    /// Asserts success and returns the JSON, or null for an empty body.
    #[track_caller]
    pub fn ok(&self) -> Value {
        assert!((200..300).contains(&self.status), "{self:?}");
        if self.body.is_empty() { Value::Null } else { serde_json::from_str(&self.body).unwrap() }
    }

    /// Asserts an RFC 9457 problem whose detail contains `detail`.
    #[track_caller]
    pub fn problem(&self, status: u16, detail: &str) {
        assert!(self.status == status && self.head.contains("application/problem+json"), "{self:?}");
        let problem: Value = serde_json::from_str(&self.body).unwrap();
        assert!(problem["status"] == status && text(&problem["detail"]).contains(detail), "{problem}");
    }
}

#[track_caller]
pub fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

/// The values of a page of messages.
pub fn values(page: &Value) -> Vec<&str> {
    page["messages"].as_array().unwrap().iter().map(|message| text(&message["value"])).collect()
}

/// Messages that the command line has printed, in the form of the API, which lists their job ids separately.
pub fn without_job_ids(mut messages: Vec<Value>) -> Vec<Value> {
    for message in &mut messages {
        message.as_object_mut().unwrap().remove("job_id").expect("every message has a job id");
    }
    messages
}

/// What `scan` prints, in the form and order of the API: by id, then by partition.
pub fn scan_by_id(broker: &Broker, queue: &str) -> Vec<Value> {
    let mut messages = without_job_ids(broker.run(&["scan", queue, "--format", "json"]).json_lines());
    messages.sort_by_key(|message| text(&message["id"]).parse::<hqueue::MessageId>().unwrap());
    messages
}
