use super::*;

fn parse_in(url: &str, environment: &[(&str, &str)]) -> Result<PostgresUrl, UrlError> {
    parse::parse(
        url,
        &|name| environment.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned()),
        Purpose::Cluster,
    )
}

fn parse(url: &str) -> PostgresUrl {
    parse_in(url, &[]).unwrap()
}

fn password_of(url: &PostgresUrl) -> Option<String> {
    password::find(url, &url.hosts[0]).unwrap()
}

#[test]
fn urls_of_providers_are_understood() {
    for (url, shown) in [
        ("postgres://app@db", "app@db:5432/app, schema hqueue"),
        ("postgresql://app:x@a:1,b,[::1]:3/shop?schema=Q%201", "app@a:1,b:5432,[::1]:3/shop, schema Q 1"),
        ("postgresql://app:x@db/shop?sslmode=require&channel_binding=require\n", "app@db:5432/shop, schema hqueue"),
        ("postgres://app@server:x@db/shop?ssl=true&keepalives_idle=30&currentSchema=q", "app@server@db:5432/shop, schema q"),
        ("postgres:///shop?host=/run/postgresql&user=app", "app@/run/postgresql:5432/shop, schema hqueue"),
        ("postgres://app@a,b/shop?port=6&target_session_attrs=read-write", "app@a:6,b:6/shop, schema hqueue"),
    ] {
        assert_eq!(parse(url).to_string(), shown);
    }
}

#[test]
fn the_url_overrides_the_environment() {
    let environment = [("PGPASSWORD", "outer"), ("PGSSLMODE", "verify-full"), ("PGUSER", "env")];
    let url = parse_in("postgres://db/shop", &environment).unwrap();
    assert_eq!((password_of(&url).unwrap().as_str(), url.tls.mode, url.user.as_str()), ("outer", SslMode::VerifyFull, "env"));
    let url = parse_in("postgres://app:p%40ss:w@rd#@db/shop?sslmode=disable", &environment).unwrap();
    assert_eq!((password_of(&url).unwrap().as_str(), url.tls.mode), ("p@ss:w@rd#", SslMode::Disable));
}

#[test]
fn root_certificates_imply_verification() {
    assert_eq!(parse("postgres://a@db?sslmode=require&sslrootcert=ca.pem").tls.mode, SslMode::VerifyCa);
    assert_eq!(parse("postgres://a@db?sslrootcert=ca.pem").tls.mode, SslMode::VerifyCa);
    assert_eq!(parse("postgres://a@db?sslrootcert=system").tls.mode, SslMode::VerifyFull);
}

#[test]
fn an_invalid_url_says_why() {
    for (url, reason) in [
        ("mysql://a@db", "must start with postgres://"),
        ("postgres://db", "names no user"),
        ("postgres://a@db:0", "a port is not a number"),
        ("postgres://a@db?connections=3", "from 4 to 100"),
        ("postgres://a@db,", "a host is empty"),
        ("postgres://a@db?sslmode=verify", "sslmode must be one of disable,"),
        ("postgres://a@db?sslmode=verify-ca", "needs sslrootcert"),
        ("postgres://a@db?sslmode=require&sslrootcert=system", "needs sslmode=verify-full"),
        ("postgres://a@db?ssl_mode=require", "unknown parameter \"ssl_mode\""),
        ("postgres://a@db?sslcert=c.pem", "given together"),
        ("postgres://a@db?target_session_attrs=standby", "must be one of read-write"),
        ("postgres://a@db?schema=a%00", "not valid text"),
        (&format!("postgres://a@db?schema={}", "s".repeat(64)), "at most 63 bytes"),
    ] {
        let error = parse_in(url, &[]).unwrap_err().to_string();
        assert!(error.contains(reason), "{url}: {error}");
    }
}

#[test]
fn an_invalid_variable_is_named_instead_of_the_url() {
    for variable in ["PGSSLMODE", "PGPORT", "PGCONNECT_TIMEOUT", "PGCHANNELBINDING"] {
        let error = parse_in("postgres://a@db", &[(variable, "x"), ("PGDATABASE", "shop")]).unwrap_err().to_string();
        assert!(error.starts_with(&format!("invalid environment variable {variable}: ")), "{error}");
    }
    let error = parse_in("postgres://a@db?sslmode=x", &[("PGSSLMODE", "require")]).unwrap_err().to_string();
    assert!(error.starts_with("invalid PostgreSQL URL: "), "{error}");
}

#[test]
fn no_part_of_a_badly_escaped_password_is_shown() {
    let separators = ["", "/", "?", "@", "#", ":", "&", "=", ",", "%", "[", " "];
    for (first, second) in separators.iter().flat_map(|first| separators.map(|second| (first, second))) {
        for start in ["SECRET", "7777"] {
            let password = format!("{start}{first}SECRET{second}SECRET");
            for url in [format!("postgres://app:{password}@db/shop"), format!("postgres://app@db/shop?password={password}")] {
                let shown = format!("{:?}", parse_in(&url, &[]));
                assert!(!shown.contains("SECRET") && !shown.contains("7777"), "{url}: {shown}");
            }
        }
    }
}

#[test]
fn a_password_file_has_entries_or_just_the_password() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let url = parse(&format!("postgres://app@db/shop?passfile={}", file.path().display()));
    let found = |text: &[u8]| {
        std::fs::write(file.path(), text).unwrap();
        password::find(&url, &url.hosts[0]).map_err(|error| error.to_string())
    };
    for (text, password) in [
        ("# db:5432:shop:app:no\nother:*:*:*:no\ndb:5432:shop:app:a\\:b\\\\c\n*:*:*:*:no\n", "a:b\\c"),
        ("\u{feff}*:*:*:app:yes\r\n", "yes"),
        ("#only: the\\password\n\n", "#only: the\\password"),
    ] {
        assert_eq!(found(text.as_bytes()).unwrap().unwrap(), password);
    }
    let error = found(b"other:*:*:*:SECRET\n").unwrap_err();
    assert!(error.ends_with("no line starts with db:5432:shop:app:") && !error.contains("SECRET"), "{error}");
    assert!(found(b"\xff\xfep\0w\0").unwrap_err().ends_with("must be saved as UTF-8"));
}

#[test]
fn a_demand_for_security_is_honoured_or_refused() {
    let scram = ("PGREQUIREAUTH", "scram-sha-256");
    for demand in [scram, ("PGSSLCRL", "root.crl"), ("PGGSSENCMODE", "require"), ("PGSSLMINPROTOCOLVERSION", "TLSv1.3")] {
        assert!(parse_in("postgres://a@db", &[demand]).unwrap_err().to_string().contains(demand.0));
    }
    parse_in("postgres://a@db?channel_binding=require", &[scram, ("PGSSLMINPROTOCOLVERSION", "TLSv1.2")]).unwrap();
    assert_eq!(parse_in("postgres://a@db", &[("PGREQUIRESSL", "1")]).unwrap().tls.mode, SslMode::Require);
}

#[test]
fn ignored_settings_are_named() {
    let url = parse_in("postgres://a@db?keepalives=0&options=-cjit=on%20-cwork_mem=1MB", &[("PGSERVICE", "x"), ("PGTZ", "")]);
    assert_eq!(url.unwrap().ignored_settings(), ["keepalives", "PGSERVICE", "jit in options"]);
}

#[test]
fn a_search_path_must_start_with_the_schema() {
    for options in ["-csearch_path=staging", "-c SEARCH_PATH=Staging,\\ hqueue", "-cjit=off --search-path=\"staging\""] {
        let url = format!("postgres://a@db?options={options}");
        for refused in [parse_in(&url, &[]), parse_in("postgres://a@db", &[("PGOPTIONS", options)])] {
            assert!(refused.unwrap_err().to_string().contains("schema=NAME"), "{options}");
        }
        assert_eq!(parse(&format!("{url}&schema=staging")).schema, "staging");
    }
}

#[test]
fn an_outbox_ignores_the_schema_of_its_application() {
    let environment = |name: &str| (name == "PGOPTIONS").then(|| "-csearch_path=shop".to_owned());
    for query in ["", "options=-csearch_path%3Dshop", "search_path=shop", "currentSchema=$user"] {
        assert!(parse::parse(&format!("postgres://a@db?{query}"), &environment, Purpose::Outbox).is_ok(), "{query}");
    }
}
