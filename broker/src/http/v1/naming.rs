//! The fields of a put that give it a name or a schedule.

use hqueue_protocol::stored::Naming;
use hqueue_protocol::values;

use super::extract::{Result, invalid_field};
use crate::http::problem::Problem;

#[derive(Default, PartialEq)]
pub(super) struct NamingFields<'a> {
    pub name: Option<&'a str>,
    pub if_pending: Option<&'a str>,
    pub cron: Option<&'a str>,
    pub time_zone: Option<&'a str>,
    pub every: Option<&'a str>,
}

impl NamingFields<'_> {
    /// Returns `None` for a put that has none of the fields.
    pub(super) fn parse(self) -> Result<Option<Box<Naming>>> {
        if self == Self::default() {
            return Ok(None);
        }
        let mut naming = Naming::default();
        let name = self.name.ok_or_else(|| Problem::invalid("`if_pending`, `cron`, `time_zone` and `every` need a `name`"))?;
        name.clone_into(&mut naming.name);
        let keeps = self.if_pending.map(values::keeps_pending).transpose().map_err(|error| invalid_field("if_pending", error))?;
        naming.keep_pending = keeps.unwrap_or(false);
        naming.cron = self.cron.map(str::to_owned);
        naming.time_zone = self.time_zone.map(str::to_owned);
        naming.every_ms = self.every.map(values::millis).transpose().map_err(|error| invalid_field("every", error))?;
        Ok(Some(Box::new(naming)))
    }
}
