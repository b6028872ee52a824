//! One version of a rule set, as a game holds it.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock, TryLockError};

use cairn_bundle::content::{Cell, Content, Table};
use cairn_bundle::guard::Claims;
use cairn_bundle::image::{self, Image, ImageError};
use cairn_bundle::inputs::Needs;
use cairn_bundle::ir::On;
use cairn_bundle::meta::FragmentMeta;
use cairn_bundle::page::Page;
use cairn_bundle::rng;
use cairn_bundle::schedule::Windows;
use cairn_bundle::schema_hash::schema_hash;
use cairn_bundle::scope::Scope;
use cairn_bundle::upload::{UPLOAD_BYTES_MAX, Upload};
use cairn_bundle::value::Value;
use cairn_merkle::Digest;

use crate::bundle_file::BundleFile;
use crate::fork::{self, Section, SectionCell};
use crate::meter::{Item, Meter};
use crate::overdue::Overdue;
use crate::report::Read as Lookup;
use crate::tables::Loot;
use crate::{Error, ImageBytes, Kills, Result};

/// One generation of a channel: immutable, complete, readable without a system call.
#[derive(Debug)]
pub struct Version {
    /// Position in the channel's history.
    pub generation: u64,
    /// The bundle's digest.
    pub digest: Digest,
    /// The bundle's semantic version.
    pub version: String,
    /// The rule set.
    pub ruleset: String,
    /// Shared with copies of this version that have different kill switches.
    pub(crate) declared: Arc<Image<ImageBytes>>,
    /// `declared` without the overrides that `kills` disables.
    image: Arc<Image<ImageBytes>>,
    scope: Scope,
    /// The parameter values in `scope`, resolved once.
    page: Page,
    /// Whether a targeted override can replace a value of `page`.
    is_targeted: bool,
    fragments: Arc<[FragmentMeta]>,
    /// By loot table.
    tables: Vec<TableDraw>,
    loot: Arc<OnceLock<Option<Loot>>>,
    needs: Arc<OnceLock<Needs>>,
    schema: OnceLock<Digest>,
    /// Computed for the first generated context.
    pub(crate) claims: Arc<OnceLock<Claims>>,
    schedules: Arc<OnceLock<Schedules>>,
    /// The pool of its pins, once one has needed it. The type is erased, because pools are built from versions.
    pub(crate) pool: Arc<SectionCell>,
    kills: Kills,
    /// Present if a reader reports on this version.
    pub(crate) meter: Option<Arc<Meter>>,
    /// Set if a reader follows the version's channel.
    pub(crate) overdue: Option<Arc<Overdue>>,
    /// Present if the version was read from a bundle file.
    pub(crate) origin: Option<BundleFile>,
}

/// The timers' schedules, parsed once for all contexts.
#[derive(Debug)]
struct Schedules {
    parsed: Windows,
    /// The most recent lookup by any context, as a shared cache.
    latest: Mutex<Windows>,
}

/// Precomputed inputs for rolling a table outside any rule.
#[derive(Clone, Copy, Debug)]
struct TableDraw {
    /// Hash of the table's name.
    hash: u64,
    /// Bit mask of the unconditional entries.
    unconditional: u64,
}

impl TableDraw {
    fn of(image: &Image<ImageBytes>, index: u16) -> TableDraw {
        let entries = image.entries(index).take(64).enumerate();
        TableDraw {
            hash: rng::name_hash(image.table(index).map_or("", |table| table.name)),
            unconditional: entries
                .filter(|(_, entry)| !entry.conditional)
                .fold(0, |mask, (at, _)| mask | 1 << at),
        }
    }
}

impl Version {
    /// Validates an image once; all later accesses are plain reads. No zone or shard applies, so
    /// parameters have their defaults.
    ///
    /// # Errors
    /// `Image` if the image is invalid.
    pub fn open(generation: u64, bytes: impl Into<ImageBytes>) -> Result<Version> {
        Version::open_at(generation, bytes, Scope::default())
    }

    /// Opens an image for a zone or shard: parameters have that scope's values.
    ///
    /// # Errors
    /// As [`Version::open`].
    pub fn open_at(generation: u64, bytes: impl Into<ImageBytes>, scope: Scope) -> Result<Version> {
        // Loading a time zone takes a lock.
        let _section = Section::enter();
        let unusable = |source| Error::Image { source: Box::new(source) };
        let image = Image::open(bytes.into()).map_err(unusable)?;
        let digest = image.bundle();
        let mut fragments = Vec::with_capacity(image.fragment_count());
        for fragment in image.fragments() {
            let index = usize::from(fragment.index);
            let what = "fragment description";
            let malformed = |_| unusable(ImageError::Malformed { what, index });
            fragments.push(fragment.meta().map_err(malformed)?);
        }
        let (version, ruleset) = (image.version().to_owned(), image.ruleset().to_owned());
        let tables =
            (0..image.table_count() as u16).map(|index| TableDraw::of(&image, index)).collect();
        let page = image.page(&scope);
        let (schema, image) = (OnceLock::new(), Arc::new(image));
        Ok(Version {
            generation,
            digest,
            version,
            ruleset,
            is_targeted: !image.targeting().slots.is_empty(),
            declared: Arc::clone(&image),
            image,
            scope,
            page,
            fragments: fragments.into(),
            tables,
            loot: Arc::default(),
            needs: Arc::default(),
            schema,
            claims: Arc::default(),
            schedules: Arc::default(),
            pool: Arc::default(),
            kills: Kills::default(),
            meter: None,
            overdue: None,
            origin: None,
        })
    }

    /// Reads a bundle file shipped with the game, as written by `cairn build --out`. Use it without an
    /// agent, or until the agent activates a version. The file is trusted like the game's other files; no
    /// signature is verified.
    ///
    /// # Errors
    /// `Read`, `Bundle`, or `Image` for a bundle of a later dialect.
    pub fn shipped(path: &Path, scope: Scope) -> Result<Version> {
        let _section = Section::checked()?;
        let read = |source| Error::Read { path: path.to_owned(), source };
        let origin = Some(BundleFile::new(path));
        let mut bytes = Vec::new();
        let file = File::open(path).map_err(read)?;
        // Reads one extra byte, so that an oversized file fails the decoder's length check.
        file.take(UPLOAD_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map_err(read)?;
        let bundle = |source| Error::Bundle { path: path.to_owned(), source: Box::new(source) };
        let Upload { manifest, blobs, .. } = Upload::decode(&bytes).map_err(bundle)?;
        let image = image::build(&manifest, &|digest| blobs.get(digest).cloned());
        let image = image.map_err(|source| Error::Image { source: Box::new(source) })?;
        Ok(Version { origin, ..Version::open_at(0, image, scope)? })
    }

    /// As [`Version::shipped`], for a file that must hold `ruleset`.
    pub(crate) fn shipped_for_ruleset(ruleset: &str, path: &Path, scope: Scope) -> Result<Version> {
        let version = Version::shipped(path, scope)?;
        if version.ruleset != ruleset {
            let (expected, actual) = (ruleset.to_owned(), version.ruleset);
            return Err(Error::WrongRuleset { path: path.to_owned(), expected, actual });
        }
        Ok(version)
    }

    /// The same version with exactly these kill switches. Shares the image.
    #[must_use]
    pub fn under(&self, kills: Kills) -> Version {
        let mut version = Version {
            generation: self.generation,
            digest: self.digest,
            version: self.version.clone(),
            ruleset: self.ruleset.clone(),
            declared: Arc::clone(&self.declared),
            image: Arc::clone(&self.image),
            scope: self.scope.clone(),
            page: self.page.clone(),
            is_targeted: self.is_targeted,
            fragments: Arc::clone(&self.fragments),
            tables: self.tables.clone(),
            loot: Arc::clone(&self.loot),
            needs: Arc::clone(&self.needs),
            schema: self.schema.clone(),
            claims: Arc::clone(&self.claims),
            schedules: Arc::clone(&self.schedules),
            pool: Arc::clone(&self.pool),
            kills: Kills::default(),
            meter: self.meter.clone(),
            overdue: self.overdue.clone(),
            origin: self.origin.clone(),
        };
        version.set_kills(kills);
        version
    }

    pub(crate) fn set_kills(&mut self, kills: Kills) {
        let reduced = self.declared.without_overrides(kills.params());
        self.image = reduced.map_or_else(|| Arc::clone(&self.declared), Arc::new);
        self.kills = kills;
    }

    /// The disabled rules and fragments. Evaluators created from this version apply them.
    #[must_use]
    pub fn kills(&self) -> &Kills {
        &self.kills
    }

    /// The image: triggers, enums, tables, timers and so on. It lacks the overrides that are disabled.
    #[must_use]
    pub fn image(&self) -> &Image<ImageBytes> {
        &self.image
    }

    /// A meter for this version, with nothing counted.
    #[doc(hidden)]
    #[must_use]
    pub fn new_meter(&self, is_sampling: bool) -> Meter {
        Meter::new(Arc::clone(&self.declared), self.fragments(), is_sampling)
    }

    /// The schema hash. It equals the constant written by `cairn codegen` unless the code was
    /// generated from a different schema. The first call is linear in the size of the rule set.
    #[must_use]
    pub fn schema_hash(&self) -> Digest {
        *fork::once(&self.schema, || {
            let params = self.image.params().map(|param| (param.name, param.slot, param.unit));
            schema_hash(self.image.context_hash(), params, self.fragments())
        })
    }

    /// The inputs that the rules and loot tables read. The first call is linear in the size of the code.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn needs(&self) -> &Needs {
        fork::once(&self.needs, || Needs::of(&self.declared, &self.fragments))
    }

    /// Descriptions of the code fragments, by index.
    #[must_use]
    #[inline]
    pub fn fragments(&self) -> &[FragmentMeta] {
        &self.fragments
    }

    /// Indices of the fragments that run on a trigger or timer.
    pub fn fragments_on(&self, on: On) -> impl Iterator<Item = u16> {
        let all = self.fragments.iter().zip(0u16..);
        all.filter(move |(meta, _)| meta.on == on).map(|(_, index)| index)
    }

    /// The zone and shard that this version was opened for.
    #[must_use]
    pub fn scope(&self) -> &Scope {
        &self.scope
    }

    /// Every parameter in this version's scope, in slot order, with the source of its value.
    ///
    /// The page is fixed, so it **excludes overrides by time and player**. [`Version::param_raw`] returns the
    /// current value, and [`Image::page_for`] all of them.
    #[must_use]
    pub fn page(&self) -> &Page {
        &self.page
    }

    /// A parameter's value by name, now and without a player; `None` when there is no such parameter.
    #[must_use]
    pub fn param(&self, name: &str) -> Option<Value> {
        self.param_for(name, 0, 0).map(|found| found.value)
    }

    /// Index of a parameter, to be looked up once per version.
    #[must_use]
    pub fn param_index(&self, name: &str) -> Option<u16> {
        self.counted_param(name, self.image.param_index(name), Item::Param)
    }

    /// A parameter's raw value (a decimal times 10⁶, milliseconds, an index). Costs a bounds check
    /// and a load, and reads the clock only if the parameter depends on the time.
    /// Health gates count an index that is out of range as an error.
    #[must_use]
    #[inline]
    pub fn param_raw(&self, index: u16) -> Option<i64> {
        if self.is_targeted {
            return self.param_raw_for(index, 0, 0).map(|found| found.value);
        }
        self.page.values.get(usize::from(index)).copied().or_else(|| self.missing_param(index))
    }

    /// The current value of a text or list parameter in this version's scope; `None` if there is no such parameter.
    #[must_use]
    pub fn param_cell(&self, name: &str) -> Option<Cell<'_>> {
        let param = self.counted_param(name, self.content().param(name), Item::Cell)?;
        Some(param.at(&self.scope).0)
    }

    /// A data table by name. Its rows are read in place, without allocating.
    ///
    /// # Errors
    /// `Unknown`.
    #[inline]
    pub fn data_table(&self, name: &str) -> Result<Table<'_>> {
        let table = self.content().table(name).ok_or_else(|| self.unknown("data table", name));
        self.looked_up(Lookup::Table, table, Item::Table)
    }

    /// The bytes of a plain file, by a path such as `config/server.yaml`.
    ///
    /// # Errors
    /// `Unknown`.
    pub fn file(&self, path: &str) -> Result<&[u8]> {
        let file = self.content().file(path).ok_or_else(|| self.unknown("file", path));
        self.counted(Lookup::File, file).map(|file| file.bytes)
    }

    /// All files, data tables, and text and list parameters.
    ///
    /// Health gates do not count lookups through this view, or [`Table::column`]. They count [`Version::file`],
    /// [`Version::data_table`], [`Version::param_cell`] and [`Version::expect_column`].
    #[must_use]
    #[inline]
    pub fn content(&self) -> Content<'_> {
        self.image.content()
    }

    /// Index of a trigger by name.
    ///
    /// # Errors
    /// `Unknown`.
    pub fn trigger(&self, name: &str) -> Result<On> {
        let trigger = self.image.trigger_named(name).map(|trigger| On::Trigger(trigger.index));
        trigger.ok_or_else(|| self.record_error(None, self.unknown("trigger", name)))
    }

    /// Index of a timer by name.
    ///
    /// # Errors
    /// `Unknown`.
    pub fn timer(&self, name: &str) -> Result<On> {
        (0..self.image.timer_count() as u16)
            .find(|index| self.image.timer_name(*index) == Some(name))
            .map(On::Timer)
            .ok_or_else(|| self.record_error(None, self.unknown("timer", name)))
    }

    /// Updates a context's cache with the timer states at `now_ms`, in slot order.
    pub(crate) fn windows_at(&self, now_ms: i64, cache: &mut Option<Windows>) {
        let schedules = fork::once(&self.schedules, || {
            let timers: Vec<_> = self.image.timers().collect();
            let parsed = Windows::new(&self.ruleset, &timers);
            Schedules { latest: Mutex::new(parsed.clone()), parsed }
        });
        let own = cache.get_or_insert_with(|| schedules.parsed.clone());
        // Never blocks: if the shared cache is locked, the caller evaluates the schedules itself.
        let mut latest = match schedules.latest.try_lock() {
            Ok(latest) => latest,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Err(TryLockError::WouldBlock) => {
                own.at(now_ms);
                return;
            }
        };
        latest.at(now_ms);
        own.follow(&latest);
    }

    /// Index of a loot table by its game id or its name in the rules.
    ///
    /// # Errors
    /// `Unknown`.
    pub fn table(&self, name: &str) -> Result<u16> {
        let table = self.image.table_named(name).map(|table| table.index);
        table.ok_or_else(|| self.unknown("loot table", name))
    }

    /// Returns the optimized copy of the loot tables, built on first use; `None` if they are too large.
    #[inline]
    pub(crate) fn loot(&self) -> Option<&Loot> {
        fork::once(&self.loot, || Loot::of(&self.image)).as_ref()
    }

    /// Returns the hash that, with the seed, keys a table's draws outside any rule.
    pub(crate) fn table_hash(&self, table: u16) -> u64 {
        self.tables.get(usize::from(table)).map_or(0, |table| table.hash)
    }

    /// A bit mask of a table's unconditional entries.
    #[must_use]
    pub fn unconditional(&self, table: u16) -> u64 {
        self.tables.get(usize::from(table)).map_or(0, |table| table.unconditional)
    }

    /// Counts an error that keeps the game from evaluating, and returns it.
    #[cold]
    pub(crate) fn record_error(&self, on: Option<On>, error: Error) -> Error {
        self.meter.iter().for_each(|meter| meter.failed(on, &error));
        error
    }

    pub(crate) fn unknown(&self, what: &'static str, name: &str) -> Error {
        Error::Unknown {
            what,
            name: name.chars().take(128).collect(),
            ruleset: self.ruleset.clone(),
            version: self.version.clone(),
        }
    }
}
