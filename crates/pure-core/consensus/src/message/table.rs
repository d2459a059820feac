//! Derives a protocol's encoder and decoder from one table of its messages, so that the two cannot disagree.

/// Added to the tag of a message whose sender is non-voting.
pub(super) const NON_VOTING: u8 = 128;

/// Defines `encode` and `decode` for the `Message` and `Content` in scope.
///
/// The first line names the tag in errors, the reader, and the field that follows the tag in every message. Each row
/// has a tag, a variant, and its fields in their order on the wire, each with the expression that reads it.
macro_rules! message_table {
    (
        $what:literal, $reader:ident, $head:ident: $read_head:expr;
        $($tag:literal => $name:ident { $($field:ident: $read:expr),* $(,)? })+
    ) => {
        impl Message {
            pub(super) fn encode(&self, into: &mut Vec<u8>) {
                let flag = if self.non_voting { super::table::NON_VOTING } else { 0 };
                match &self.content {
                    $(Content::$name { $($field),* } => {
                        into.push($tag | flag);
                        self.$head.encode(into);
                        $($field.encode(into);)*
                    })+
                }
            }

            pub(super) fn decode($reader: &mut Reader) -> Result<Self, CodecError> {
                let tag = $reader.u8()?;
                let non_voting = tag & super::table::NON_VOTING != 0;
                let unknown = CodecError::Invalid { what: $what, got: tag.into() };
                let $head = $read_head?;
                let content = match tag & !super::table::NON_VOTING {
                    $($tag => {
                        $(let $field = $read?;)*
                        Content::$name { $($field),* }
                    })+
                    _ => return Err(unknown),
                };
                if non_voting && !content.counts() {
                    return Err(unknown);
                }
                Ok(Self { $head, non_voting, content })
            }
        }
    };
}

pub(super) use message_table;
