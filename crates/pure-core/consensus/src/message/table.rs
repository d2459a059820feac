//! Generates a protocol's encoder and decoder from a single table of its messages, so that the two
//! always agree.

/// The bit that is set in a message's tag if the sender is non-voting.
pub(super) const NON_VOTING: u8 = 128;

/// Defines `encode` and `decode` for the `Message` and `Content` types in scope.
///
/// The first line gives the name of the tag for use in errors, and the header field that follows
/// the tag in every message. Each following row lists a tag, a variant, and the variant's fields in
/// wire order, as in [`base::variants`]. Entries always come last. They are encoded without their
/// indexes, so the row specifies the index that precedes them.
macro_rules! message_table {
    (
        $what:literal, $head:ident;
        $($tag:literal => $name:ident { $($field:ident $(: $format:ty)?),* $(; $entries:ident after $prev:expr)? })+
    ) => {
        impl Message {
            pub(super) fn encode(&self, into: &mut Vec<u8>) {
                let flag = base::codec::flag(self.non_voting, super::table::NON_VOTING);
                match &self.content {
                    $(Content::$name { $($field,)* $($entries)? } => {
                        into.push($tag | flag);
                        Counter::put(&self.$head, into);
                        $(base::field!(put $(, $format)?)($field, into);)*
                        $(write_entries(into, $entries);)?
                    })+
                }
            }

            pub(super) fn decode(reader: &mut Reader) -> Read<Self> {
                let tag = reader.u8()?;
                let non_voting = tag & super::table::NON_VOTING != 0;
                let $head = Counter::take(reader)?;
                let content = match tag & !super::table::NON_VOTING {
                    $($tag => {
                        $(let $field = base::field!(take $(, $format)?)(reader)?;)*
                        $(let $entries = read_entries(reader, $prev)?;)?
                        Content::$name { $($field,)* $($entries)? }
                    })+
                    _ => return base::codec::invalid($what, tag),
                };
                if non_voting && !content.counts() {
                    return base::codec::invalid($what, tag);
                }
                Ok(Self { $head, non_voting, content })
            }
        }
    };
}

pub(super) use message_table;
