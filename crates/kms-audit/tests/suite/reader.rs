//! The reader against the whole log, when the log is split among sources at random and one file is changed or deleted.

use crate::archiving::tree;
use crate::fixture::{Node, log};
use crate::layout::{archive_all, catalogue, findings, read, signing_node};
use crate::segments::{append_all, found, wait_until_closed};
use kms_audit::{
    Days, DiskVolume, Entry, Event, Filter, GapCause, LogFiles, MemoryVolume, MirrorDirectory, Search, Segment, Tree,
};
use proptest::prelude::*;
use proptest::sample::Index;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const PLACES: [&str; 2] = ["/mnt/one", "/mnt/other"];

/// What happens after some records.
#[derive(Clone, Copy, Debug)]
struct Round {
    records: u64,
    is_mirrored: bool,
    archive: Option<usize>,
    restarts: bool,
}

/// A log in its Region, two archives and a mirror.
struct Split {
    node: Node,
    archives: [MemoryVolume; 2],
    mirror: tempfile::TempDir,
    whole: BTreeMap<u64, String>,
}

/// A segment in one folder.
struct Stored {
    folder: Arc<dyn Tree>,
    name: String,
    records: BTreeSet<u64>,
}

fn round() -> impl Strategy<Value = Round> {
    (1..9_u64, any::<bool>(), prop::option::of(0..2_usize), any::<bool>())
        .prop_map(|(records, is_mirrored, archive, restarts)| Round { records, is_mirrored, archive, restarts })
}

fn sequence(line: &str) -> u64 {
    Event::parse(line).unwrap().head.sequence
}

impl Split {
    fn of(rounds: &[Round]) -> Self {
        let (node, mirror) = (signing_node(), tempfile::tempdir().unwrap());
        let archives = [MemoryVolume::new(), MemoryVolume::new()];
        let mut copy = MirrorDirectory::open(mirror.path(), log().cluster())
            .unwrap()
            .region(log().region(), Default::default(), || crate::fixture::uuid(7))
            .unwrap();
        let mut whole = BTreeMap::new();
        let mut remember = || whole.extend(found(&node).into_iter().map(|it| (it.event.head.sequence, it.text)));

        let mut writer = node.open();
        let mut written = 0;
        for round in rounds {
            append_all(&node, &writer, written..written + round.records);
            written += round.records;
            wait_until_closed(&node);
            remember();

            if round.is_mirrored {
                let has = copy.head().map_or(0, |head| head.sequence);
                let lines = found(&node).into_iter().filter(|it| it.event.head.sequence > has).map(|it| it.text);
                copy.add(&lines.collect::<Vec<_>>(), false).unwrap();
            }
            if let Some(index) = round.archive {
                archive_all(&writer, &archives[index], PLACES[index]).unwrap();
            }
            if round.restarts {
                drop(writer);
                writer = node.open();
            }
        }
        drop(writer);
        remember();
        Self { node, archives, mirror, whole }
    }

    fn roots(&self) -> Vec<Arc<dyn Tree>> {
        let mirror: Arc<dyn Tree> = Arc::new(DiskVolume::new(self.mirror.path().to_owned()));
        self.archives.iter().map(tree).chain([mirror]).collect()
    }

    /// Lists every segment that has records, without the reader.
    fn segments(&self) -> Vec<Stored> {
        let mut folders = vec![tree(&self.node.volume)];
        for root in self.roots() {
            let of_region = root.folder("eu-west-1");
            let names: BTreeSet<String> = of_region.names().unwrap_or_default().into_iter().collect();
            folders.extend(names.iter().map(|name| of_region.folder(name)));
        }

        let mut segments = Vec::new();
        for folder in folders {
            let files = LogFiles::of(Arc::clone(&folder) as _, log()).unwrap();
            segments.extend(files.segments().iter().map(|segment| Stored::of(&folder, &files, *segment)));
        }
        segments.retain(|stored| !stored.records.is_empty());
        segments
    }
}

impl Stored {
    fn of(folder: &Arc<dyn Tree>, files: &LogFiles, segment: Segment) -> Self {
        let search = Search::new(files.clone().only(|it| it == segment), Filter::default());
        let records = search.map(|found| found.unwrap().event.head.sequence).collect();
        let plain = files.name(segment);
        let name = if folder.open(&plain).is_ok() { plain } else { plain + ".zst" };
        Self { folder: Arc::clone(folder), name, records }
    }

    fn change(&self, at: Index, flip: u8) {
        let mut file = self.folder.open_or_create(&self.name).unwrap();
        let offset = at.index(usize::try_from(file.length().unwrap()).unwrap()) as u64;
        let mut byte = [0];
        file.read_at(&mut byte, offset).unwrap();
        file.write_at(&[byte[0] ^ flip], offset).unwrap();
    }
}

#[test]
fn searches_and_tails_name_a_record_that_was_deleted_or_edited_to_miss_the_filter() {
    for edit in [|_: &str| String::new(), |line: &str| line.replace("alice", "alike")] {
        let node = Node::written("eu-west-1", 10);
        let name = node.files().name(node.files().days()[1]);
        let text = String::from_utf8(node.volume.read(&name).unwrap()).unwrap();
        let line = text.split_inclusive('\n').nth(2).unwrap();
        node.volume.put(&name, text.replace(line, &edit(line)).as_bytes());

        let history = Arc::new(catalogue(Some(&node), &[]).history(&log(), None, None).unwrap());
        let filter = Filter { principal: Some("alice".to_owned()), ..Filter::default() };
        let gap_in = |entry| if let Ok(Entry::Gap(gap)) = entry { Some(gap) } else { None };
        let of_search: Vec<_> = history.read(&filter, None).filter_map(gap_in).collect();
        let (last, of_tail) = history.tail(&filter, 20, &|| true).unwrap();

        let missing = sequence(line.trim_end());
        let named: Vec<_> = of_search.iter().map(|gap| (gap.records.first, gap.records.last, &gap.cause)).collect();
        assert_eq!(named, [(missing, missing, &GapCause::Damaged)]);
        assert_eq!((last.len(), of_tail), (9, of_search));
    }
}

#[test]
fn a_log_without_segments_lacks_only_the_records_that_its_mirror_lacks() {
    let split = Split::of(&[Round { records: 1, is_mirrored: true, archive: None, restarts: false }]);
    let segments = split.segments();
    let [own, mirrored] = segments.as_slice() else { panic!("the log and its mirror have one segment each") };
    own.folder.remove(&own.name).unwrap();

    let (lines, gaps) = read(&catalogue(Some(&split.node), &split.roots()));
    let yielded: BTreeSet<u64> = lines.iter().map(|line| sequence(line)).collect();
    let named: BTreeSet<u64> = gaps.iter().flat_map(|gap| gap.records.first..=gap.records.last).collect();
    assert_eq!(yielded, mirrored.records);
    assert_eq!(named, &own.records - &mirrored.records);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]
    #[test]
    fn the_reader_yields_each_intact_record_once_and_names_all_others(
        rounds in prop::collection::vec(round(), 1..8),
        victim in any::<Index>(),
        change in prop::option::of((any::<Index>(), 1_u8..)),
    ) {
        let split = Split::of(&rounds);
        let sources = || catalogue(Some(&split.node), &split.roots());
        prop_assert_eq!(read(&sources()), (split.whole.values().cloned().collect(), Vec::new()));
        prop_assert_eq!(findings(&sources(), Days::default()), []);

        let mut segments = split.segments();
        let victim = segments.remove(victim.index(segments.len()));
        match change {
            Some((at, flip)) => victim.change(at, flip),
            None => victim.folder.remove(&victim.name).unwrap(),
        }

        let (lines, gaps) = read(&sources());
        let yielded: Vec<u64> = lines.iter().map(|line| sequence(line)).collect();
        prop_assert!(yielded.is_sorted_by(|one, next| one < next), "{yielded:?}");
        for line in &lines {
            prop_assert_eq!(Some(line), split.whole.get(&sequence(line)));
        }
        for number in split.whole.keys() {
            let in_gaps = gaps.iter().filter(|gap| (gap.records.first..=gap.records.last).contains(number)).count();
            let is_intact = segments.iter().any(|segment| segment.records.contains(number));
            let what = format!("record {number}, {}: {gaps:?}", victim.name);
            prop_assert_eq!(in_gaps, usize::from(!yielded.contains(number)), "{}", what);
            prop_assert!(yielded.contains(number) || !is_intact, "{what}");
        }

        let history = Arc::new(sources().history(&log(), None, None).unwrap());
        let (last, _) = history.tail(&Filter::default(), 7, &|| true).unwrap();
        prop_assert!(last.iter().map(|found| &found.text).eq(&lines[lines.len().saturating_sub(7)..]), "{last:?}");
        prop_assert!(gaps.is_empty() || !findings(&sources(), Days::default()).is_empty(), "{gaps:?}");
    }
}
