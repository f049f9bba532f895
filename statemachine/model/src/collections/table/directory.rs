//! A two-level map from page numbers to pages.
//!
//! Pages are grouped into *segments* of consecutive page numbers. A lookup finds the segment by
//! binary search, and then indexes into the segment.

/// Number of consecutive pages per `Segment`. A table with a million ids needs about five segments.
const SEGMENT_PAGES: u64 = 4096;

#[derive(Clone, Debug)]
pub(super) struct Directory<P> {
    /// The segments that contain at least one page, sorted by `Segment::number`.
    segments: Vec<Segment<P>>,
}

#[derive(Clone, Debug)]
struct Segment<P> {
    number: u64,
    /// The segment's pages, indexed by their offset in the segment. The vector never ends with
    /// `None`.
    pages: Vec<Option<P>>,
}

impl<P> Default for Directory<P> {
    fn default() -> Self {
        Directory {
            segments: Vec::new(),
        }
    }
}

#[inline]
fn offset(page: u64) -> usize {
    (page % SEGMENT_PAGES) as usize
}

impl<P> Directory<P> {
    /// Searches `segments` for the segment that covers `page`. Returns `Ok` with its index, or
    /// `Err` with the index at which to insert that segment.
    #[inline]
    fn search(&self, page: u64) -> Result<usize, usize> {
        let number = page / SEGMENT_PAGES;
        self.segments
            .binary_search_by_key(&number, |segment| segment.number)
    }

    #[inline]
    pub(super) fn get(&self, page: u64) -> Option<&P> {
        let at = self.search(page).ok()?;
        self.segments[at].pages.get(offset(page))?.as_ref()
    }

    #[inline]
    pub(super) fn get_mut(&mut self, page: u64) -> Option<&mut P> {
        let at = self.search(page).ok()?;
        self.segments[at].pages.get_mut(offset(page))?.as_mut()
    }

    pub(super) fn get_or_insert_with(&mut self, page: u64, new: impl FnOnce() -> P) -> &mut P {
        let at = self.search(page).unwrap_or_else(|at| {
            let (number, pages) = (page / SEGMENT_PAGES, Vec::new());
            self.segments.insert(at, Segment { number, pages });
            at
        });
        let pages = &mut self.segments[at].pages;
        if pages.len() <= offset(page) {
            pages.resize_with(offset(page) + 1, || None);
        }
        pages[offset(page)].get_or_insert_with(new)
    }

    /// Removes a page. Panics if the page does not exist.
    pub(super) fn remove(&mut self, page: u64) {
        let at = self.search(page).expect("the page exists");
        let pages = &mut self.segments[at].pages;
        pages[offset(page)] = None;
        while pages.pop_if(|page| page.is_none()).is_some() {}
        if pages.is_empty() {
            self.segments.remove(at);
        }
    }

    /// Iterates over the pages in ascending order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, &P)> {
        self.segments.iter().flat_map(|segment| {
            let pages = (segment.number * SEGMENT_PAGES..).zip(&segment.pages);
            pages.filter_map(|(number, page)| Some((number, page.as_ref()?)))
        })
    }

    /// Iterates mutably over the pages in ascending order.
    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (u64, &mut P)> {
        self.segments.iter_mut().flat_map(|segment| {
            let pages = (segment.number * SEGMENT_PAGES..).zip(&mut segment.pages);
            pages.filter_map(|(number, page)| Some((number, page.as_mut()?)))
        })
    }
}
