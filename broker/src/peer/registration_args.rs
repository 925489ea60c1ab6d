//! The arguments of `owner:renew` and `owner:unsubscribe`. They add the client's principal to the IDL's arguments.

use hqueue_protocol::rpc::Arguments;
use hqueue_security::PrincipalId;
use thrift::protocol::{TFieldIdentifier, TInputProtocol, TOutputProtocol, TType};

const ID_FIELD: i16 = 1;
const PRINCIPAL_FIELD: i16 = 100;

/// A registration, and who is asking for it.
#[derive(Clone, Copy, Debug)]
pub struct RegistrationArgs {
    pub id: i64,
    pub principal: Option<PrincipalId>,
}

impl Arguments for RegistrationArgs {
    fn write_fields(&self, out: &mut dyn TOutputProtocol) -> thrift::Result<()> {
        for (field, value) in [(ID_FIELD, self.id)].into_iter().chain(self.principal.map(|id| (PRINCIPAL_FIELD, id.0))) {
            out.write_field_begin(&TFieldIdentifier { name: None, field_type: TType::I64, id: Some(field) })?;
            out.write_i64(value)?;
            out.write_field_end()?;
        }
        Ok(())
    }

    fn read(input: &mut dyn TInputProtocol) -> thrift::Result<Result<Self, &'static str>> {
        let (mut id, mut principal) = (None, None);
        input.read_struct_begin()?;
        loop {
            let field = input.read_field_begin()?;
            match (field.id, field.field_type) {
                (_, TType::Stop) => break,
                (Some(ID_FIELD), TType::I64) => id = Some(input.read_i64()?),
                (Some(PRINCIPAL_FIELD), TType::I64) => principal = Some(PrincipalId(input.read_i64()?)),
                (_, other) => input.skip(other)?,
            }
            input.read_field_end()?;
        }
        input.read_struct_end()?;
        Ok(id.map(|id| Self { id, principal }).ok_or("registration_id"))
    }
}
