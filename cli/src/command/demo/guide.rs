//! What the demo tells: where it runs, and how to attach a subscriber of one's own.

use std::net::SocketAddr;
use std::path::{Path, absolute};

/// Where everything is, for standard error.
pub(super) fn place(url: &str, http: Option<SocketAddr>) -> String {
    let metrics = http.map(|http| format!(", metrics on http://{http}/metrics")).unwrap_or_default();
    format!("A broker on {url}{metrics}, with the queue demo and one subscriber.\n")
}

/// How to attach a subscriber, for somebody at a terminal: there the demo runs until they end it.
pub(super) fn attach(url: &str) -> String {
    let hqueue =
        std::env::args_os().next().and_then(|program| shell_path(program.as_ref())).unwrap_or_else(|| "hqueue".to_owned());
    format!(
        "To attach a subscriber of your own in Python, run this in another terminal, from the project directory
(the checkout, or share/hqueue of an installed package):

python3 -m venv ~/hqueue-consumer
~/hqueue-consumer/bin/pip install thrift
thrift --gen py -out ~/hqueue-consumer idl/hqueue.thrift
cat > ~/hqueue-consumer/consumer.py <<'END'
{PYTHON}END
~/hqueue-consumer/bin/python ~/hqueue-consumer/consumer.py &
{hqueue} add_subscriber demo mine --address 127.0.0.1:9500 --from earliest --connect {url}
"
    )
}

/// The quoted absolute path of a program, unless it was found on the `PATH`. `scripts/run` does not install the binary.
fn shell_path(program: &Path) -> Option<String> {
    let path = absolute(program).ok().filter(|_| program.components().count() > 1)?;
    Some(shlex::try_quote(path.to_str()?).ok()?.into_owned())
}

const PYTHON: &str = r#"from hqueue import HQueueSubscriberService
from thrift.server.TServer import TThreadedServer
from thrift.transport import TSocket, TTransport
from thrift.protocol import TBinaryProtocol
class Printer:
    def consumeMessages(self, messages):
        for m in messages or []:
            print(f"{m.partitionID} {m.topic} {m.value}\n", end="", flush=True)
        return 0
TThreadedServer(HQueueSubscriberService.Processor(Printer()), TSocket.TServerSocket("127.0.0.1", 9500),
                TTransport.TBufferedTransportFactory(), TBinaryProtocol.TBinaryProtocolFactory()).serve()
"#;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_outside_the_path_can_be_run_from_any_directory() {
        let words = |program: &str| shell_path(program.as_ref()).and_then(|path| shlex::split(&path));
        let here = std::env::current_dir().unwrap();
        assert_eq!(words("hqueue"), None);
        assert_eq!(words("./hqueue").unwrap(), [here.join("hqueue").to_str().unwrap()]);
        assert_eq!(words("/Zoë's $work/hqueue").unwrap(), ["/Zoë's $work/hqueue"]);
    }
}
