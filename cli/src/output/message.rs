//! A message, or where it went, in a line.

use std::io::{self, Write};

use hqueue::{DeadLetter, Message, Placed};
use hqueue_protocol::text::printable;
use serde::Serialize;

use super::escaped;
use crate::connection::Format;

#[derive(Debug, Serialize)]
struct PlacedLine {
    partition: i16,
    id: String,
}

/// `PARTITION ID`, or an object.
pub(crate) fn write_placed(out: &mut impl Write, format: Format, placed: Placed) -> io::Result<()> {
    let Placed { partition, id } = placed;
    match format {
        Format::Text => writeln!(out, "{partition} {id}"),
        Format::Json => {
            serde_json::to_writer(&mut *out, &PlacedLine { partition, id: id.to_string() })?;
            out.write_all(b"\n")
        }
    }
}

/// `PARTITION`, `ID`, `TOPIC` and `VALUE` with tabs between them, or an object.
pub(crate) fn write_message(out: &mut impl Write, format: Format, message: &Message) -> io::Result<()> {
    let Message { partition, id, topic, value, .. } = message;
    if format == Format::Text {
        return writeln!(out, "{partition}\t{id}\t{}\t{}", escaped(topic), escaped(value));
    }
    serde_json::to_writer(&mut *out, &to_json(message))?;
    out.write_all(b"\n")
}

fn to_json(Message { partition, id, topic, value, headers }: &Message) -> hqueue_json::Message<'_> {
    hqueue_json::Message::new(*partition, *id, topic, value, headers.iter().map(|(name, value)| (name.as_str(), &**value)))
}

/// `PARTITION`, `ID`, `ATTEMPTS`, `LAST ERROR`, `TOPIC` and `VALUE` with tabs between them, or an object.
pub(crate) fn write_dead_letter(
    out: &mut impl Write,
    format: Format,
    letter: &DeadLetter,
    trace: Option<&str>,
) -> io::Result<()> {
    let DeadLetter { message, attempts, last_error, since_ms } = letter;
    if format == Format::Text {
        let Message { partition, id, topic, value, .. } = message;
        let error = super::error_text(last_error);
        writeln!(out, "{partition}\t{id}\t{attempts}\t{error}\t{}\t{}", escaped(topic), escaped(value))?;
        return write_stack_trace(out, trace.unwrap_or_default());
    }
    let line = hqueue_json::DeadLetter::new(to_json(message), *attempts, last_error, *since_ms).with_trace(trace);
    serde_json::to_writer(&mut *out, &line)?;
    out.write_all(b"\n")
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
        write_message(&mut out, format, &message).unwrap();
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
             \"headers_base64\":{\"b\":\"/w==\"}}\n"
        );
        assert_eq!(
            shown(Format::Json, b"\xff", b"\x00\xfe", &[]),
            "{\"partition\":3,\"id\":\"1700000000000:12\",\"topic_base64\":\"/w==\",\"value_base64\":\"AP4=\"}\n"
        );
    }

    #[test]
    fn where_a_message_went() {
        let placed = Placed { partition: 1, id: MessageId::new(5, 6) };
        for (format, line) in [(Format::Text, "1 5:6\n"), (Format::Json, "{\"partition\":1,\"id\":\"5:6\"}\n")] {
            let mut out = Vec::new();
            write_placed(&mut out, format, placed).unwrap();
            assert_eq!(String::from_utf8(out).unwrap(), line);
        }
    }
}
