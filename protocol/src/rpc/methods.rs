//! Expands the table of methods, which `scripts/generate` makes of the IDL.

use std::collections::BTreeMap;

use thrift::protocol::{TInputProtocol, TOutputProtocol};

use super::{Arguments, Method, WireValue, read_fields, write_field};
use crate::filter::Filter;
use crate::generated::*;

/// A line is: the marker, the name of the method, the name of the arguments' struct, the arguments with their field numbers and
/// the type of the result. What the methods do stands in `idl/hqueue.thrift`.
macro_rules! methods {
    ($(
        $marker:ident = $name:literal $args:ident ( $($id:literal: $field:ident: $t:ty),* ) -> $success:ty $(, filter in $filtered:ident)?;
    )*) => { $(
        #[doc = concat!("`", $name, "`")]
        #[derive(Clone, Copy, Debug)]
        pub struct $marker;

        #[doc = concat!("What `", $name, "` takes.")]
        #[derive(Clone, Debug, PartialEq)]
        pub struct $args {
            $(pub $field: $t,)*
        }

        impl Method for $marker {
            const NAME: &'static str = $name;
            const AT_OWNER: &'static str = concat!("owner:", $name);
            type Args = $args;
            type Success = $success;

            $(const ACCEPTS_FILTER: bool = true;

            fn name_for(args: &$args) -> &'static str {
                if Filter::from_wire(args.$filtered.filter.clone()).is_empty() { $name } else { concat!($name, "Filtered") }
            }

            fn owner_name_for(args: &$args) -> &'static str {
                if Self::name_for(args) == $name { Self::AT_OWNER } else { concat!("owner:", $name, "Filtered") }
            })?
        }

        impl Arguments for $args {
            fn write_fields(&self, out: &mut dyn TOutputProtocol) -> thrift::Result<()> {
                $(write_field(out, $id, &self.$field)?;)*
                let _ = out;
                Ok(())
            }

            fn read(input: &mut dyn TInputProtocol) -> thrift::Result<Result<Self, &'static str>> {
                $(let mut $field = <$t>::absent();)*
                read_fields(input, &mut |input, field| match field {
                    $(($id, ttype) if ttype == <$t>::TYPE => <$t>::read(input).map(|v| $field = Some(v)),)*
                    (_, ttype) => input.skip(ttype),
                })?;
                $(let Some($field) = $field else { return Ok(Err(stringify!($field))) };)*
                Ok(Ok(Self { $($field),* }))
            }
        }
    )* };
}

include!("../generated/methods.rs");
