//! The script that creates or upgrades the outbox, in a form that migration tools pass on unchanged.
//!
//! | Tools | What they do to a script | So the script has |
//! |---|---|---|
//! | Knex, SQLAlchemy, psycopg, JDBC, Flyway | Replace `?`, `:name`, `%s`, `{escapes}` and `${placeholders}` | None of those |
//! | Liquibase, Spring | Split it at semicolons, except in single quotes | Everything in single quotes |
//! | goose, sql-migrate | Split it after each line that ends with a semicolon | An empty comment after those semicolons |
//! | asyncpg, and other drivers that always prepare | Accept only one statement | One statement |
//! | Rails with `squish` | Join its lines | Only block comments |

/// The body of a `DO` statement.
const BODY: &str = include_str!("schema.sql");

const HEADING: &str = "\
/* The HQueue outbox, version 2. This statement creates it or upgrades it, and changes nothing when it runs again.
   The single quotes and the empty comments keep migration tools from splitting it. */";

#[must_use]
pub fn script() -> String {
    format!("{HEADING}\nDO '\n{}';\n", BODY.replace('\'', "''").replace(";\n", "; /**/\n"))
}
