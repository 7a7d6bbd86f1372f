//! Pages of lists: `MaxItems`, `Marker` and `IsTruncated`. A marker holds the key of the last item, so changes between
//! two pages neither repeat nor skip the items that stay.

use super::parameters::{Parameters, Rule};
use super::{IamFault, IamOperation};
use crate::next_token::Pages;
use crate::sts::xml::Elements;

const MAX_ITEMS: Rule<usize> =
    Rule("have a value from 1 to 1000", |text| text.parse().ok().filter(|it| (1..=1_000).contains(it)));
const ITEMS_DEFAULT: usize = 100;
/// Size of a response after which a page ends early, in bytes. Roles are listed with their trust policies.
const PAGE_BYTES: usize = 1 << 20;

/// The page that a request asks for.
pub(super) struct Paging {
    pages: Pages,
    after: Option<String>,
    items_max: usize,
}

impl Paging {
    pub(super) fn new(operation: IamOperation, parameters: Parameters<'_>) -> Result<Self, IamFault> {
        let pages = Pages::new(&[operation.name()]);
        let position =
            |marker| pages.position(marker).ok_or(IamFault::Constraint("Marker", "be that of an earlier page"));
        let after = parameters.0.only("Marker")?.map(position).transpose()?;
        Ok(Self { pages, after, items_max: parameters.optional("MaxItems", &MAX_ITEMS)?.unwrap_or(ITEMS_DEFAULT) })
    }

    /// Returns the items of the page in the order of their keys, and whether more follow.
    pub(super) fn select<T>(&self, items: impl IntoIterator<Item = (String, T)>) -> (Vec<(String, T)>, bool) {
        let is_left = |(key, _): &(String, T)| self.after.as_ref().is_none_or(|after| key > after);
        let mut left: Vec<_> = items.into_iter().filter(is_left).collect();
        left.sort_by(|(one, _), (other, _)| one.cmp(other));
        let has_more = left.len() > self.items_max;
        left.truncate(self.items_max);
        (left, has_more)
    }

    /// Writes the page as a list of this name. `write` writes one `member`.
    pub(super) fn list<T>(
        &self,
        out: &mut Elements,
        name: &str,
        items: impl IntoIterator<Item = (String, T)>,
        write: impl Fn(&mut Elements, &T),
    ) {
        let (page, mut has_more) = self.select(items);
        let mut last = None;
        out.within(name, |out| {
            for (key, item) in &page {
                if out.written() > PAGE_BYTES {
                    has_more = true;
                    break;
                }
                write(out, item);
                last = Some(key);
            }
        });
        self.end(out, last.filter(|_| has_more));
    }

    /// Ends a page. `last` is the key of its last item if more follow.
    pub(super) fn end(&self, out: &mut Elements, last: Option<&String>) {
        out.text("IsTruncated", &last.is_some().to_string());
        if let Some(last) = last {
            out.text("Marker", &self.pages.token(last));
        }
    }
}
