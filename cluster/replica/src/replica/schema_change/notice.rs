//! The notices that nodes exchange while they prepare a schema change, as text.
//!
//! A notice travels as a [`Request::SchemaChange`](super::super::Request::SchemaChange). The first
//! two releases refuse it without any effect, because the text is no canonical schema. So they
//! never answer, and the leader does not wait for them.

const PREFIX: &str = "// Preparing ";

/// A notice about the change to the dictionary with this digest.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Notice<'t> {
    pub(super) digest: u128,
    pub(super) news: News<'t>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum News<'t> {
    /// From the leader: prepare the change of the schema `base` to this text.
    Ask { base: u128, text: &'t str },
    /// From the leader: it gives the change up for now.
    End,
    /// From the leader: it will not log the change, because a node has no memory for it.
    Refused,
    /// To the leader: the sender prepares, or will once it has caught up.
    Working,
    /// To the leader: the sender has done all that it can do beforehand.
    Ready,
    /// To the leader: the sender has no memory for the change.
    Full,
}

/// True if the text of a request is a notice.
pub(crate) fn is_notice(text: &str) -> bool {
    text.starts_with(PREFIX)
}

impl<'t> Notice<'t> {
    pub(super) fn to_text(&self) -> String {
        let news = match &self.news {
            News::Ask { base, text } => format!("ask\n{base:x}\n{text}"),
            News::End => "end".to_owned(),
            News::Refused => "refused".to_owned(),
            News::Working => "working".to_owned(),
            News::Ready => "ready".to_owned(),
            News::Full => "full".to_owned(),
        };
        format!("{PREFIX}{:x}: {news}", self.digest)
    }

    /// `None` for a text that this release does not write.
    pub(super) fn parse(text: &'t str) -> Option<Self> {
        let (digest, news) = text.strip_prefix(PREFIX)?.split_once(": ")?;
        let (word, rest) = news.split_once('\n').unwrap_or((news, ""));
        let news = match word {
            "ask" => {
                let (base, text) = rest.split_once('\n')?;
                News::Ask { base: u128::from_str_radix(base, 16).ok()?, text }
            }
            "end" => News::End,
            "refused" => News::Refused,
            "working" => News::Working,
            "ready" => News::Ready,
            "full" => News::Full,
            _ => return None,
        };
        Some(Self { digest: u128::from_str_radix(digest, 16).ok()?, news })
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::lineage::parse;
    use super::*;

    #[test]
    fn notices_come_back_from_their_text_and_are_never_taken_for_a_schema() {
        for news in [
            News::Ask { base: u128::MAX, text: "declare database d;\n" },
            News::End,
            News::Refused,
            News::Working,
            News::Ready,
            News::Full,
        ] {
            let notice = Notice { digest: 0xfe01, news };
            let text = notice.to_text();
            assert!(is_notice(&text) && parse(&text).is_none(), "{text}");
            assert_eq!(Notice::parse(&text), Some(notice));
            let first_line = text.lines().next().expect("it has one");
            assert!((0..first_line.len()).all(|end| Notice::parse(&text[..end]).is_none()));
        }
    }
}
