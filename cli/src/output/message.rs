//! A message, or where it went, in a line.

use std::io::{self, Write};

use hqueue::{DeadLetter, Message, Placed};
use hqueue_protocol::text::printable;
use serde::Serialize;

use super::{Style, escaped};
use crate::connection::Format;

#[derive(Debug, Serialize)]
struct PlacedLine {
    partition: i16,
    id: String,
    job_id: String,
}

/// A message or a dead letter in JSON. `import` and the HTTP API ignore the job id, so they accept this form.
#[derive(Debug, Serialize)]
struct WithJobId<T> {
    #[serde(flatten)]
    fields: T,
    job_id: String,
}

/// `PARTITION ID`, or an object.
pub(crate) fn write_placed(out: &mut impl Write, style: Style, placed: Placed) -> io::Result<()> {
    let Placed { partition, id } = placed;
    match style.format {
        Format::Text if style.has_job_ids => writeln!(out, "{}", placed.job_id()),
        Format::Text => writeln!(out, "{partition} {id}"),
        Format::Json => {
            serde_json::to_writer(&mut *out, &PlacedLine { partition, id: id.to_string(), job_id: placed.job_id() })?;
            out.write_all(b"\n")
        }
    }
}

/// `PARTITION`, `ID`, `TOPIC` and `VALUE` with tabs between them, or an object.
pub(crate) fn write_message(out: &mut impl Write, style: Style, message: &Message) -> io::Result<()> {
    if style.format == Format::Text {
        write_id_columns(out, style, message)?;
        return writeln!(out, "\t{}\t{}", escaped(&message.topic), escaped(&message.value));
    }
    write_object(out, message, to_json(message))
}

fn write_id_columns(out: &mut impl Write, style: Style, message: &Message) -> io::Result<()> {
    if style.has_job_ids { write!(out, "{}", message.job_id()) } else { write!(out, "{}\t{}", message.partition, message.id) }
}

fn write_object(out: &mut impl Write, message: &Message, fields: impl Serialize) -> io::Result<()> {
    serde_json::to_writer(&mut *out, &WithJobId { fields, job_id: message.job_id() })?;
    out.write_all(b"\n")
}

fn to_json(Message { partition, id, topic, value, headers }: &Message) -> hqueue_json::Message<'_> {
    hqueue_json::Message::new(*partition, *id, topic, value, headers.iter().map(|(name, value)| (name.as_str(), &**value)))
}

/// `PARTITION`, `ID`, `ATTEMPTS`, `LAST ERROR`, `TOPIC` and `VALUE` with tabs between them, or an object.
pub(crate) fn write_dead_letter(out: &mut impl Write, style: Style, letter: &DeadLetter, trace: Option<&str>) -> io::Result<()> {
    let DeadLetter { message, attempts, last_error, since_ms, .. } = letter;
    if style.format == Format::Text {
        let error = super::error_text(last_error);
        write_id_columns(out, style, message)?;
        writeln!(out, "\t{attempts}\t{error}\t{}\t{}", escaped(&message.topic), escaped(&message.value))?;
        return write_stack_trace(out, trace.unwrap_or_default());
    }
    let fields = hqueue_json::DeadLetter::new(to_json(message), *attempts, last_error, *since_ms).with_trace(trace);
    write_object(out, message, fields)
}

/// Indents each line, and makes it safe for a terminal.
pub(crate) fn write_stack_trace(out: &mut impl Write, trace: &str) -> io::Result<()> {
    trace.lines().try_for_each(|line| writeln!(out, "  {}", printable(&line.replace('\t', "    "))))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use hqueue::MessageId;

    use super::*;

    fn shown(format: Format, topic: &'static [u8], value: &'static [u8], headers: &[(&str, &'static [u8])]) -> String {
        let headers = headers.iter().map(|(n, v)| ((*n).to_owned(), Bytes::from_static(v))).collect();
        let (topic, value) = (Bytes::from_static(topic), Bytes::from_static(value));
        let message = Message { partition: 3, id: MessageId::new(1_700_000_000_000, 12), topic, value, headers };
        let mut out = Vec::new();
        write_message(&mut out, Style { format, has_job_ids: false }, &message).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn text_has_four_columns_and_one_line() {
        assert_eq!(shown(Format::Text, b"t\tt", b"a\nb", &[("h", b"x")]), "3\t1700000000000:12\tt\\tt\ta\\nb\n");
    }

    #[test]
    fn json_has_text_where_it_can() {
        assert_eq!(
            shown(Format::Json, b"t", "é\n".as_bytes(), &[("h", b"x"), ("b", b"\xff")]),
            "{\"partition\":3,\"id\":\"1700000000000:12\",\"topic\":\"t\",\"value\":\"é\\n\",\"headers\":{\"h\":\"x\"},\
             \"headers_base64\":{\"b\":\"/w==\"},\"job_id\":\"3-1700000000000-12\"}\n"
        );
        assert_eq!(
            shown(Format::Json, b"\xff", b"\x00\xfe", &[]),
            "{\"partition\":3,\"id\":\"1700000000000:12\",\"topic_base64\":\"/w==\",\"value_base64\":\"AP4=\",\
             \"job_id\":\"3-1700000000000-12\"}\n"
        );
    }

    #[test]
    fn where_a_message_went() {
        let placed = Placed { partition: 1, id: MessageId::new(5, 6) };
        for (format, line) in
            [(Format::Text, "1 5:6\n"), (Format::Json, "{\"partition\":1,\"id\":\"5:6\",\"job_id\":\"1-5-6\"}\n")]
        {
            let mut out = Vec::new();
            write_placed(&mut out, Style { format, has_job_ids: false }, placed).unwrap();
            assert_eq!(String::from_utf8(out).unwrap(), line);
        }
    }
}
