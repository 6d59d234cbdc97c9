//! Visits the pages of a snapshot: its buckets, and the tree of each bucket in the order of its keys.
//! No page is visited twice, so no damaged or hostile file causes an endless loop.

use std::collections::BTreeMap;
use std::num::NonZero;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

use super::damage::{Damage, IntegrityCheck};
use super::file::{PageReader, Snapshot};
use super::format::{self, ELEMENT_SIZE, HEADER_SIZE, LeafElement, PageHeader, PageId, PageKind};
use super::mvcc::{KeyValue, RevisionKey};
use crate::model::Order;
use crate::os::activity::Activity;

/// A large tree is split into so many groups of subtrees, because subtrees differ in size and each thread
/// should get its share.
const GROUPS: usize = 64;
/// More threads do not help: the disk is the limit.
const MAX_THREADS: usize = 4;
/// After so many damages the rest of the file is not read.
/// In a hostile file each page can overlap all pages after it.
const MAX_DAMAGES: usize = 100;
/// One page in this many reports the progress, so that the threads do not compete for its counter.
const PROGRESS_PAGES: u64 = 61;

#[derive(Debug)]
pub(crate) struct PageSet(Vec<AtomicU64>);

impl PageSet {
    pub(crate) fn new(pages: u64) -> Self {
        Self((0..pages.div_ceil(64)).map(|_| AtomicU64::new(0)).collect())
    }

    fn word_and_bit(&self, id: PageId) -> Option<(&AtomicU64, u64)> {
        Some((self.0.get(usize::try_from(id.0 / 64).ok()?)?, 1 << (id.0 % 64)))
    }

    /// Returns false if the set already had the page, as `HashSet` does.
    pub(crate) fn insert(&self, id: PageId) -> bool {
        self.word_and_bit(id).is_some_and(|(word, bit)| word.fetch_or(bit, Ordering::Relaxed) & bit == 0)
    }

    pub(crate) fn contains(&self, id: PageId) -> bool {
        self.word_and_bit(id).is_some_and(|(word, bit)| word.load(Ordering::Relaxed) & bit != 0)
    }
}

pub(crate) trait LeafVisitor: Send {
    /// The walk calls this for each branch and leaf page of a tree. `used` is in bytes.
    fn page(&mut self, _: &PageHeader, _used: usize) {}
    /// The walk calls this after [`Self::page`].
    fn leaf(&mut self, _: &Leaf<'_>) {}
    /// The walk calls this before it reads a page. A visitor that already knows it as a flawless leaf, with
    /// all keys in the range, returns its number of overflow pages. Then the page is not read.
    fn known_leaf(&mut self, _: PageId, _is_in_range: impl Fn(&[u8]) -> bool) -> Option<u32> {
        None
    }
}

struct ChangeFold<T, F> {
    part: T,
    add: F,
}

impl<T: Send, F: Fn(&mut T, RevisionKey, &KeyValue<'_>) + Send> LeafVisitor for ChangeFold<T, F> {
    fn leaf(&mut self, leaf: &Leaf<'_>) {
        for (change, kv) in leaf.changes() {
            (self.add)(&mut self.part, change, &kv);
        }
    }
}

/// Checks of the tree itself need no visitor.
impl LeafVisitor for () {}

impl<F: FnMut(&Leaf<'_>) + Send> LeafVisitor for F {
    fn leaf(&mut self, leaf: &Leaf<'_>) {
        self(leaf);
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Leaf<'a> {
    pub(crate) page: &'a [u8],
    pub(crate) header: PageHeader,
}

impl<'a> Leaf<'a> {
    /// Yields `None` in place of each element that points outside the page.
    pub(crate) fn elements(&self) -> impl Iterator<Item = Option<LeafElement<'a>>> + use<'a> {
        let page = self.page;
        (0..usize::from(self.header.count)).map(move |i| format::leaf_element(page, i))
    }

    /// Yields the valid entries of a leaf of the bucket `key`.
    pub(crate) fn changes(&self) -> impl Iterator<Item = (RevisionKey, KeyValue<'a>)> + use<'a> {
        self.elements().flatten().filter_map(|e| RevisionKey::read(e.key).zip(KeyValue::read(e.value)))
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Bucket {
    pub(crate) name: Vec<u8>,
    root: BucketRoot,
}

impl Bucket {
    fn read(element: &LeafElement<'_>, previous: Option<&Self>) -> Result<Self, String> {
        let name = String::from_utf8_lossy(element.key);
        // A verification would read a duplicate once more.
        if previous.is_some_and(|previous| previous.name.as_slice() >= element.key) {
            return Err(format!("the bucket {name:?} is a duplicate or not in order"));
        }
        let root = match format::bucket_root(element.value) {
            Some(PageId(0)) if element.is_bucket => {
                BucketRoot::Inline(element.value[format::BUCKET_HEADER_SIZE..].to_vec())
            }
            Some(root) if element.is_bucket => BucketRoot::Tree(root),
            _ => return Err(format!("the entry {name:?} is not a bucket")),
        };
        Ok(Self { name: element.key.to_vec(), root })
    }

    pub(crate) const fn root_page(&self) -> Option<PageId> {
        match self.root {
            BucketRoot::Tree(page) => Some(page),
            BucketRoot::Inline(_) => None,
        }
    }
}

#[derive(Clone, Debug)]
enum BucketRoot {
    Tree(PageId),
    /// A small bucket has its page in the value of its own element.
    Inline(Vec<u8>),
}

/// A subtree is a page with everything below it. All its keys are at least `low` and less than `high`.
#[derive(Clone, Debug)]
struct Subtree {
    page: PageId,
    low: Vec<u8>,
    high: Option<Vec<u8>>,
}

impl Subtree {
    const fn from_root(page: PageId) -> Self {
        Self { page, low: Vec::new(), high: None }
    }

    fn contains(&self, key: &[u8]) -> bool {
        self.low.as_slice() <= key && self.is_below_high(key)
    }

    fn is_below_high(&self, key: &[u8]) -> bool {
        self.high.as_ref().is_none_or(|high| key < high.as_slice())
    }
}

pub(crate) struct TreeWalker<'a> {
    pub(crate) snapshot: &'a Snapshot,
    /// A full walk checks everything, such as the order of the keys.
    is_full: bool,
    pub(crate) visited: PageSet,
    damages: Mutex<Vec<Damage>>,
    has_max_damages: AtomicBool,
    activity: Activity,
}

impl<'a> TreeWalker<'a> {
    pub(crate) fn new(snapshot: &'a Snapshot) -> Self {
        let visited = PageSet::new(snapshot.pages());
        // The first two pages are the meta pages.
        visited.insert(PageId(0));
        visited.insert(PageId(1));
        let has_max_damages = AtomicBool::new(false);
        let activity = Activity::with_size("reading the pages", snapshot.used_size().0);
        Self { snapshot, is_full: false, visited, damages: Mutex::default(), has_max_damages, activity }
    }

    pub(crate) fn with_all_checks(snapshot: &'a Snapshot) -> Self {
        Self { is_full: true, ..Self::new(snapshot) }
    }

    pub(crate) fn add(&self, damage: Damage) {
        let mut damages = self.damages.lock().unwrap_or_else(PoisonError::into_inner);
        if damages.len() < MAX_DAMAGES {
            damages.push(damage);
        } else {
            self.has_max_damages.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn add_at(&self, check: IntegrityCheck, page: PageId, what: impl Into<String>) {
        self.add(Damage::at(check, page, what));
    }

    /// Returns the first [`MAX_DAMAGES`], sorted by page.
    pub(crate) fn into_damages(self) -> Vec<Damage> {
        let mut damages = self.damages.into_inner().unwrap_or_else(PoisonError::into_inner);
        damages.order_by(|a, b| (a.page, a).cmp(&(b.page, b)));
        damages.dedup();
        damages
    }

    /// Fails on any damage, for results that damage makes useless.
    pub(crate) fn finish(self) -> Result<(), Damage> {
        self.into_damages().into_iter().next().map_or(Ok(()), Err)
    }

    /// Returns the top-level buckets, sorted by name.
    pub(crate) fn buckets(&self) -> Vec<Bucket> {
        let mut buckets = Vec::new();
        let root = Subtree::from_root(self.snapshot.meta().root);
        self.visit_subtree(&mut self.snapshot.reader(), root, &mut |leaf: &Leaf<'_>| {
            for element in leaf.elements().flatten() {
                match Bucket::read(&element, buckets.last()) {
                    Ok(bucket) => buckets.push(bucket),
                    Err(what) => self.add_at(IntegrityCheck::Buckets, leaf.header.id, what),
                }
            }
        });
        buckets
    }

    pub(crate) fn bucket(&self, name: &[u8]) -> Option<Bucket> {
        self.buckets().into_iter().find(|bucket| bucket.name == name)
    }

    /// Visits all leaves of a bucket, with several threads if it is large. Each part of the bucket gets a
    /// visitor of its own; `collect` receives the visitors in the order of the keys.
    pub(crate) fn visit_bucket<V: LeafVisitor>(
        &self,
        bucket: &Bucket,
        new_visitor: impl Fn() -> V + Sync,
        mut collect: impl FnMut(V) + Send,
    ) {
        let root = match &bucket.root {
            BucketRoot::Inline(page) => {
                let mut visitor = new_visitor();
                self.visit_inline_bucket(page, &bucket.name, &mut visitor);
                return collect(visitor);
            }
            BucketRoot::Tree(root) => *root,
        };
        let mut top = new_visitor();
        let subtrees = self.split(Subtree::from_root(root), &mut top);
        collect(top);
        // Neighbours are close to each other in the file, so that one thread should read them.
        let groups: Vec<_> = subtrees.chunks(subtrees.len().div_ceil(GROUPS).max(1)).collect();
        let threads = std::thread::available_parallelism().map_or(1, NonZero::get).min(MAX_THREADS);
        let next_group = AtomicUsize::new(0);
        // The next group to collect, and the visitors of later groups that are already finished.
        let finished = Mutex::new((0, BTreeMap::new(), collect));
        let visit_groups = || {
            let mut reader = self.snapshot.reader();
            loop {
                let number = next_group.fetch_add(1, Ordering::Relaxed);
                let Some(group) = groups.get(number) else { return };
                let mut visitor = new_visitor();
                for subtree in *group {
                    self.visit_subtree(&mut reader, subtree.clone(), &mut visitor);
                }
                let mut finished = finished.lock().unwrap_or_else(PoisonError::into_inner);
                let (next, visitors, collect) = &mut *finished;
                visitors.insert(number, visitor);
                while let Some(visitor) = visitors.remove(next) {
                    collect(visitor);
                    *next += 1;
                }
            }
        };
        std::thread::scope(|scope| {
            let others: Vec<_> = (1..threads.min(groups.len())).map(|_| scope.spawn(visit_groups)).collect();
            visit_groups();
            // The scope does not wait for thread-local destructors, so the fuzzer could report their memory
            // as a leak.
            for thread in others {
                thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            }
        });
    }

    /// Works like [`Self::visit_bucket`] for the bucket `key`. Each part has its own `T`.
    pub(crate) fn fold_changes<T: Default + Send>(
        &self,
        add: impl Fn(&mut T, RevisionKey, &KeyValue<'_>) + Sync,
        mut collect: impl FnMut(T) + Send,
    ) {
        if let Some(bucket) = &self.bucket(b"key") {
            self.visit_bucket(
                bucket,
                || ChangeFold { part: T::default(), add: &add },
                |fold| collect(fold.part),
            );
        }
    }

    /// Visits all leaves of a bucket in the order of their keys, on this thread.
    pub(crate) fn visit_bucket_in_order(&self, bucket: &Bucket, visitor: &mut impl LeafVisitor) {
        match &bucket.root {
            BucketRoot::Inline(page) => self.visit_inline_bucket(page, &bucket.name, visitor),
            BucketRoot::Tree(root) => {
                self.visit_subtree(&mut self.snapshot.reader(), Subtree::from_root(*root), visitor);
            }
        }
    }

    /// Reads the branches and the last leaf of a bucket.
    /// Of the other leaves it only checks that the file has them, and that each has one parent.
    pub(crate) fn check_branches(&self, bucket: &Bucket) {
        let root = match &bucket.root {
            BucketRoot::Inline(page) => return self.visit_inline_bucket(page, &bucket.name, &mut ()),
            BucketRoot::Tree(root) => *root,
        };
        let mut reader = self.snapshot.reader();
        let mut pending = vec![(branch_levels(&mut reader, root), Subtree::from_root(root))];
        let mut last_leaf: Option<Subtree> = None;
        while let Some((levels, subtree)) = pending.pop() {
            if levels > 0 {
                if self.enter(subtree.page) {
                    let children = self.children(&mut reader, &subtree, &mut ());
                    pending.extend(children.into_iter().rev().map(|child| (levels - 1, child)));
                }
            } else if let Some(previous) = last_leaf.replace(subtree) {
                if previous.page.0 >= self.snapshot.pages() {
                    self.add(self.snapshot.outside(previous.page));
                }
                self.enter(previous.page);
            }
        }
        if let Some(leaf) = last_leaf {
            self.visit_subtree(&mut reader, leaf, &mut ());
        }
    }

    /// Splits a tree below its first levels until there are enough subtrees for all groups.
    /// `top` visits the branches above them.
    fn split(&self, root: Subtree, top: &mut impl LeafVisitor) -> Vec<Subtree> {
        let mut reader = self.snapshot.reader();
        let mut subtrees = vec![root];
        for _ in 0..format::MAX_TREE_DEPTH {
            let mut next_level = Vec::new();
            let mut has_branches = false;
            for subtree in subtrees {
                let is_branch =
                    reader.page(subtree.page).is_ok_and(|(h, _)| h.kind() == Some(PageKind::Branch));
                if is_branch && self.enter(subtree.page) {
                    has_branches = true;
                    next_level.extend(self.children(&mut reader, &subtree, top));
                } else {
                    next_level.push(subtree);
                }
            }
            subtrees = next_level;
            if !has_branches || subtrees.len() >= GROUPS {
                break;
            }
        }
        subtrees
    }

    /// Marks a page as visited.
    /// Returns false if it already was, which is a damage, and after [`MAX_DAMAGES`].
    fn enter(&self, id: PageId) -> bool {
        if self.has_max_damages.load(Ordering::Relaxed) {
            return false;
        }
        if id.0.is_multiple_of(PROGRESS_PAGES) {
            self.activity.advance(PROGRESS_PAGES * u64::from(self.snapshot.meta().page_size));
        }
        let is_first = id.0 >= self.snapshot.pages() || self.visited.insert(id);
        if !is_first {
            self.add_at(IntegrityCheck::Tree, id, "two other pages point to it");
        }
        is_first
    }

    fn enter_overflow(&self, id: PageId, overflow: u32) {
        for number in 1..=u64::from(overflow) {
            self.enter(PageId(id.0 + number));
        }
    }

    fn visit_subtree(&self, reader: &mut PageReader<'_>, root: Subtree, visitor: &mut impl LeafVisitor) {
        let mut pending = vec![root];
        while let Some(subtree) = pending.pop() {
            if !self.enter(subtree.page) {
                continue;
            }
            if let Some(overflow) = visitor.known_leaf(subtree.page, |key| subtree.contains(key)) {
                self.enter_overflow(subtree.page, overflow);
                continue;
            }
            match reader.page(subtree.page) {
                Ok((header, page)) if header.kind() == Some(PageKind::Leaf) => {
                    self.enter_overflow(header.id, header.overflow);
                    self.visit_leaf(Leaf { page, header }, &subtree, visitor);
                }
                Ok(_) => pending.extend(self.children(reader, &subtree, visitor).into_iter().rev()),
                Err(damage) => self.add(damage),
            }
        }
    }

    fn visit_leaf(&self, leaf: Leaf<'_>, subtree: &Subtree, visitor: &mut impl LeafVisitor) {
        let id = leaf.header.id;
        let table_end = HEADER_SIZE + usize::from(leaf.header.count) * ELEMENT_SIZE;
        let mut used = table_end;
        let mut previous_key: Option<&[u8]> = None;
        for element in leaf.elements() {
            let Some(e) = element else {
                self.add_at(IntegrityCheck::Page, id, "an element points outside its page");
                continue;
            };
            used += e.key.len() + e.value.len();
            if e.key_offset < table_end && !(e.key.is_empty() && e.value.is_empty()) {
                self.add_at(IntegrityCheck::Page, id, "an element overlaps the element table");
            }
            if self.is_full {
                if previous_key.is_some_and(|previous| previous >= e.key) || !subtree.contains(e.key) {
                    self.add_at(IntegrityCheck::Order, id, "its keys are not in ascending order");
                }
                previous_key = Some(e.key);
            }
        }
        // A hostile page could otherwise make its visitor read the same bytes 65,535 times.
        if used > leaf.page.len() {
            self.add_at(IntegrityCheck::Page, id, "its elements overlap");
            return;
        }
        visitor.page(&leaf.header, used);
        visitor.leaf(&leaf);
    }

    /// Returns the subtrees below a branch page, which must have been entered.
    fn children(
        &self,
        reader: &mut PageReader<'_>,
        branch: &Subtree,
        visitor: &mut impl LeafVisitor,
    ) -> Vec<Subtree> {
        let id = branch.page;
        let Ok((header, page)) = reader.page(id).map_err(|damage| self.add(damage)) else {
            return Vec::new();
        };
        if header.kind() != Some(PageKind::Branch) {
            let kind = header.kind().map_or("unknown", Into::into);
            self.add_at(IntegrityCheck::Tree, id, format!("a {kind} page inside a tree"));
            return Vec::new();
        }
        self.enter_overflow(id, header.overflow);
        // Each key is copied below, as in `visit_leaf`.
        let keys = (0..usize::from(header.count)).filter_map(|i| format::branch_element(page, i));
        let used = keys.map(|e| ELEMENT_SIZE + e.key.len()).sum::<usize>() + HEADER_SIZE;
        if used > page.len() {
            self.add_at(IntegrityCheck::Page, id, "its elements overlap");
            return Vec::new();
        }
        let mut children: Vec<Subtree> = Vec::with_capacity(header.count.into());
        for i in 0..usize::from(header.count) {
            let Some(element) = format::branch_element(page, i) else {
                self.add_at(IntegrityCheck::Page, id, "an element points outside its page");
                continue;
            };
            // bbolt does not find a key that is outside the range of its branch.
            let is_above_previous = match children.last() {
                Some(previous) => previous.low.as_slice() < element.key,
                None => branch.low.as_slice() <= element.key,
            };
            if self.is_full && !(is_above_previous && branch.is_below_high(element.key)) {
                self.add_at(IntegrityCheck::Order, id, "its keys are not in ascending order");
            }
            if let Some(previous) = children.last_mut() {
                previous.high = Some(element.key.to_vec());
            }
            children.push(Subtree { page: element.child, low: element.key.to_vec(), high: None });
        }
        match children.last_mut() {
            Some(last) => last.high.clone_from(&branch.high),
            None => self.add_at(IntegrityCheck::Page, id, "the branch page has no elements"),
        }
        visitor.page(&header, used);
        children
    }

    fn visit_inline_bucket(&self, page: &[u8], name: &[u8], visitor: &mut impl LeafVisitor) {
        let name = String::from_utf8_lossy(name);
        let Some(header) = PageHeader::read_leaf(page) else {
            let what = format!("the inline bucket {name:?} is not a leaf page");
            return self.add(Damage::new(IntegrityCheck::Page, what));
        };
        let leaf = Leaf { page, header };
        let sizes = leaf.elements().map(|e| e.map(|e| e.key.len() + e.value.len()));
        if sizes.sum::<Option<usize>>().is_none_or(|used| used > page.len()) {
            let what =
                format!("an element of the inline bucket {name:?} points outside it, or elements overlap");
            return self.add(Damage::new(IntegrityCheck::Page, what));
        }
        visitor.leaf(&leaf);
    }
}

/// Returns the number of branch pages above each leaf of a tree.
fn branch_levels(reader: &mut PageReader<'_>, root: PageId) -> usize {
    let (mut levels, mut id) = (0, root);
    while levels < format::MAX_TREE_DEPTH {
        let Ok((header, page)) = reader.page(id) else { break };
        if header.kind() != Some(PageKind::Branch) {
            break;
        }
        levels += 1;
        let Some(first) = format::branch_element(page, 0) else { break };
        id = first.child;
    }
    levels
}
