//! Secured clusters, and the rolling path from a plaintext one.

use hqueue::tls::{ClientAuth, Identity, Roots, TlsAcceptor};
use hqueue::{ConnectOptions, HQueue, Listeners, Message, NewMessage, Position, Subscription, Target};
use hqueue_coordination::zookeeper::{ZooKeeperCoordinator, ZooKeeperOptions};
use hqueue_coordination::{Coordinator, child_of};
use hqueue_protocol::client::Credentials;
use hqueue_protocol::generated::{TErrorCode, TFetch, TRegistration};
use hqueue_protocol::rpc;
use hqueue_tests::cluster::{SESSION, fresh_root, shared_zookeeper};
use hqueue_tests::security::{Client, Security, code, reload};
use hqueue_tests::{Broker, Cluster, Consumer, Meeting, PATIENCE, Setup, gateway, wait};

const STRICT: &[&str] = &["--zookeeper-auth", "hqueue:password"];
const MIXED: &[&str] = &["--zookeeper-auth", "hqueue:password", "--allow-plaintext"];
const FORBIDDEN: Option<TErrorCode> = Some(TErrorCode::FORBIDDEN);

fn prepared(zookeeper: &str, flags: Vec<String>) -> Broker {
    let meeting = Meeting { zookeeper: zookeeper.to_owned(), session_timeout: SESSION.to_owned() };
    Broker::prepared(Setup { meeting: Some(meeting), flags, ..Setup::default() })
}

fn wait_until_online(clients: &[Client]) {
    for client in clients {
        wait("every broker and partition is online", PATIENCE, || {
            let status = client.call::<rpc::ClusterStatus>(rpc::ClusterStatusArgs {}).unwrap();
            status.brokers.iter().flatten().filter(|broker| broker.state.as_deref() == Some("online")).count() == clients.len()
                && status.trouble.is_none()
                && status.queues.iter().flatten().all(|queue| queue.offline == Some(0))
        });
    }
}

/// The znodes at and below `root` that a client without credentials can read, and the number of all of them.
fn open_nodes(root: &str) -> (Vec<String>, usize) {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let options = ZooKeeperOptions::parse(&format!("{}/", shared_zookeeper().host())).unwrap();
        let stranger = ZooKeeperCoordinator::start(options.clone());
        stranger.connected(PATIENCE).await.unwrap();
        let owner = ZooKeeperCoordinator::start(ZooKeeperOptions { auth: Some(("hqueue".into(), "password".into())), ..options });
        owner.connected(PATIENCE).await.unwrap();
        let (mut pending, mut open, mut count) = (vec![root.to_owned()], Vec::new(), 0);
        while let Some(path) = pending.pop() {
            count += 1;
            pending.extend(owner.children(&path).await.unwrap().iter().flatten().map(|name| child_of(&path, name)));
            if let Ok(Some(_)) = stranger.get(&path).await {
                open.push(path);
            }
        }
        (open, count)
    })
}

#[test]
fn a_plaintext_cluster_is_secured_one_broker_at_a_time() {
    let (mut cluster, security, consumer) = (Cluster::start(2), Security::init(), Consumer::start());
    let root = format!("/{}", cluster.zookeeper().split_once('/').unwrap().1);
    cluster.brokers[0].create("q", 2);
    cluster.brokers[0].subscribe("q", "s", &consumer.address(), &[]);
    let plaintext = |broker: &Broker| Client::new(broker, Credentials::default());
    for (step, flags) in [MIXED, MIXED, STRICT, STRICT].into_iter().enumerate() {
        let broker = &mut cluster.brokers[step % 2];
        broker.stop();
        broker.set_flags(security.flags(flags));
        security.start(broker);
        let client = |broker| if flags == MIXED { plaintext(broker) } else { security.client(broker, "admin") };
        let clients: Vec<_> = cluster.brokers.iter().map(client).collect();
        wait_until_online(&clients);
        // Each broker writes znodes that the other must read, and forwards puts to it.
        for (n, client) in clients.iter().enumerate() {
            let fresh = format!("new-{step}-{n}");
            client.create(&fresh, 2);
            for partition in 0..2 {
                let value = format!("{fresh}-{partition}");
                client.put(&fresh, partition, &value).unwrap();
                client.put("q", partition, &value).unwrap();
                wait("the message is pushed", PATIENCE, || consumer.has(&value));
            }
        }
        let (open, count) = open_nodes(&root);
        assert!(count > 20 && open.is_empty() == (flags == STRICT), "step {step}: {open:?}");
    }
    for broker in &cluster.brokers {
        assert_eq!(code(plaintext(broker).put("q", 0, "rejected")), Some(TErrorCode::UNAUTHENTICATED));
        assert_eq!(security.run(broker, "admin", &["scan", "q"]).text().lines().count(), 16);
        assert!(!broker.log().contains("password"));
    }
}

#[test]
fn an_unsafe_start_is_rejected_before_any_acl_changes() {
    let (mut cluster, security) = (Cluster::start(1), Security::init());
    let rejected = |cluster: &Cluster, flags: &[&str], expected: &str| {
        let mut broker = prepared(cluster.zookeeper(), security.flags(flags));
        broker.launch();
        assert_eq!(broker.ended(PATIENCE).code(), Some(1));
        assert!(broker.log().contains(expected), "{expected}");
        assert!(cluster.hand.children("/").contains(&"queues".to_owned()));
    };
    rejected(&cluster, &[], "requires --zookeeper-auth");
    rejected(&cluster, STRICT, "--allow-plaintext");
    let advertised = format!("localhost:{}", hqueue_tests::free_port());
    rejected(&cluster, &[MIXED, &["--advertise", &advertised]].concat(), "not valid for the advertised host localhost");
    cluster.brokers[0].stop();
    cluster.hand.create("/another-application", "");
    rejected(&cluster, STRICT, "another-application");
}

#[test]
fn ids_keep_their_principal_across_brokers() {
    let (security, consumer) = (Security::init(), Consumer::start());
    let zookeeper = format!("{}{}", shared_zookeeper().host(), fresh_root());
    security.add("holder", &["consume:q"]);
    security.add("other", &["consume:q"]);
    let mut brokers = [(); 2].map(|()| prepared(&zookeeper, security.flags(STRICT)));
    brokers.iter_mut().for_each(|broker| security.start(broker));
    let [admin, holder, other] = ["admin", "holder", "other"].map(|who| brokers.each_ref().map(|b| security.client(b, who)));
    wait_until_online(&admin);
    admin[0].create("q", 2);

    let read = |client: &Client, id| client.call::<rpc::MessageScannerGet>(rpc::MessageScannerGetArgs { id });
    let scanners = [0, 1].map(|partition| {
        // A forwarded long poll has its own connection between the brokers.
        let what =
            TFetch { position: Some("latest".to_owned()), max_messages: Some(1), wait_ms: Some(200), ..Default::default() };
        holder[0].call::<rpc::Fetch>(rpc::FetchArgs { queue_name: "q".into(), partition, what }).unwrap();
        admin[0].put("q", partition, "v").unwrap();
        let open = rpc::MessageScannerOpenArgs { queue_name: "q".into(), partition, scan: gateway::everything() };
        let id = holder[0].call::<rpc::MessageScannerOpen>(open).unwrap();
        assert_eq!(code(read(&other[0], id)), FORBIDDEN);
        assert_eq!(code(other[0].call::<rpc::MessageScannerClose>(rpc::MessageScannerCloseArgs { id })), FORBIDDEN);
        assert_eq!(read(&holder[0], id).unwrap().value.unwrap(), b"v");
        id
    });

    let registration = TRegistration { start_position: None, ..hqueue_tests::gateway::registration("s", &consumer.address()) };
    let registered = holder[0].call::<rpc::Subscribe>(rpc::SubscribeArgs { queue_name: "q".into(), registration }).unwrap();
    let registration_id = registered.registration_i_d.unwrap();
    let renew = |client: &Client| code(client.call::<rpc::Renew>(rpc::RenewArgs { registration_id }));
    let leave = |client: &Client| code(client.call::<rpc::Unsubscribe>(rpc::UnsubscribeArgs { registration_id }));
    for n in 0..2 {
        assert_eq!([renew(&other[n]), leave(&other[n]), renew(&holder[n])], [FORBIDDEN, FORBIDDEN, None]);
    }
    for (grant, expected) in [("monitor:q", FORBIDDEN), ("consume:q:s", None)] {
        security.auth("set", &["holder", "--grant", grant]).text();
        brokers.iter().for_each(reload);
        assert_eq!(holder.each_ref().map(renew), [expected; 2]);
        assert_eq!(scanners.map(|id| code(read(&holder[0], id))), [expected; 2]);
    }
    assert_eq!([leave(&holder[1]), renew(&holder[0])], [None, Some(TErrorCode::NOT_FOUND)]);
}

#[test]
fn the_sdk_puts_and_subscribes_over_tls_through_zookeeper() {
    let security = Security::init();
    let zookeeper = format!("{}{}", shared_zookeeper().host(), fresh_root());
    let mut brokers = [(); 2].map(|()| prepared(&zookeeper, security.flags(STRICT)));
    brokers.iter_mut().for_each(|broker| security.start(broker));
    let admin = brokers.each_ref().map(|broker| security.client(broker, "admin"));
    wait_until_online(&admin);
    admin[0].create("q", 2);

    let [chain, key] = security.certificate("s", "subscriber");
    let brokers_only = ClientAuth::Brokers { roots: Roots::from_file(security.path("ca.pem")).unwrap(), names: Vec::new() };
    let acceptor = TlsAcceptor::new(&Identity::from_files(chain, key).unwrap(), brokers_only).unwrap();
    let credentials = Credentials::tls(security.connector(None)).with_token(security.token("admin"));
    let zookeeper_auth = Some(("hqueue".to_owned(), "password".to_owned()));
    let options = ConnectOptions { connect_timeout: PATIENCE, zookeeper_auth, ..ConnectOptions::default() };
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = HQueue::connect_secured(&format!("zk://{zookeeper}"), options, credentials).await.unwrap();
        let queue = client.queue("q").unwrap();
        let (sender, mut values) = tokio::sync::mpsc::unbounded_channel();
        let listeners = Listeners::one(move |message: &Message| sender.send(message.value.clone()));
        let mut subscriber = queue.create_subscriber(Subscription::new("s").from(Position::Earliest), listeners).tls(acceptor);
        subscriber.start().await.unwrap();
        for (partition, value) in [(0, "first"), (1, "second")] {
            queue.put_all(Target::Partition(partition), &[NewMessage::new("t", value)]).await.unwrap();
            assert_eq!(tokio::time::timeout(PATIENCE, values.recv()).await.unwrap().unwrap(), value);
        }
        subscriber.stop("the test is over").await;
    });
}
