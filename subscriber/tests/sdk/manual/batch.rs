use hqueue::{BatchError, BatchListener, ConsumeError, Message};

pub struct Indexer;

impl BatchListener for Indexer {
    async fn consume_batch(&self, messages: &[Message]) -> Result<(), BatchError> {
        for (index, message) in messages.iter().enumerate() {
            let order = str::from_utf8(&message.value).map_err(|error| ConsumeError::rejected(error).at(index))?;
            println!("indexing {order}");
        }
        Ok(())
    }
}
