//! The steps of `schema apply`, for the command and for Python's call alike: make a plan, look at
//! the records that decide about it, and carry it out.
//!
//! It stands in this crate, since the plan must spare the classes that belong to Quorate itself.

use std::collections::BTreeSet;

use quorate::schema::{Gap, PlanOptions, SchemaPlan};
use quorate::{
    Access, Database, Dictionary, EvolveError, GapCount, Isolation, SchemaChangeError,
    classes_to_read,
};

use crate::tables::is_internal;

/// Ends the line of a field that Python declares as a `timedelta`.
const DURATION: &str = "; // timedelta";

/// Opens a database that has the records of these classes. An error is a cause for people.
pub type Records<'r> = &'r dyn Fn(Vec<String>) -> Result<Database, String>;

/// One run of `schema apply`. It may take several plans.
#[derive(Debug)]
pub struct SchemaApply {
    schema: Dictionary,
    options: PlanOptions,
    is_dry_run: bool,
    /// No warning is given twice.
    told: BTreeSet<String>,
    untold: Vec<String>,
    has_met_record: bool,
}

/// A plan, and what to tell before it is carried out.
#[derive(Debug)]
#[non_exhaustive]
pub struct Planned {
    /// The plan.
    pub plan: SchemaPlan,
    /// The warnings that no earlier plan of this run has given.
    pub warnings: Vec<String>,
    /// In a dry run, the record or key for which the change would be refused.
    pub refusal: Option<SchemaChangeError>,
}

impl SchemaApply {
    /// `text` is the schema as it was written.
    pub fn new(schema: Dictionary, text: &str, is_dry_run: bool) -> SchemaApply {
        let mut options = PlanOptions::default();
        options.durations = durations(text);
        let (told, untold) = Default::default();
        SchemaApply { schema, options, is_dry_run, told, untold, has_met_record: false }
    }

    /// Plans the change of the dictionary `from`. It reads records only if they decide something.
    pub fn plan(&mut self, from: &Dictionary, records: Records<'_>) -> Planned {
        let (mut plan, mut warnings) = plan_with(from, &self.schema, &self.options);
        let mut refusal = None;
        let to = plan.target().filter(|_| plan.diff.is_applicable());
        let classes = to.map(|to| classes_to_read(from, to, self.is_dry_run)).unwrap_or_default();
        if !classes.is_empty() {
            let checked = records(classes)
                .and_then(|database| self.check(from, &database, (&mut plan, &mut warnings)));
            match checked {
                Ok(found) => refusal = found.map(SchemaChangeError::from),
                Err(why) => warnings.push(format!("the records were not checked: {why}")),
            }
        }
        let all = std::mem::take(&mut self.untold).into_iter().chain(warnings);
        let warnings = all.filter(|warning| self.told.insert(warning.clone())).collect();
        Planned { plan, warnings, refusal }
    }

    /// Carries out a plan for `from`. False if nothing was changed, and the next plan may succeed.
    ///
    /// # Errors
    ///
    /// As [`Database::change_schema`].
    pub fn apply(
        &mut self,
        database: &Database,
        from: &Dictionary,
        plan: &SchemaPlan,
    ) -> Result<bool, SchemaChangeError> {
        let is_strict = plan.target().is_some_and(Dictionary::is_strict);
        match database.apply_schema(from, plan) {
            Ok(_) => return Ok(true),
            // Release 0.3 made the rest of such a change, so that must still succeed.
            Err(SchemaChangeError::Unsupported { reason }) if is_strict => {
                self.options.is_lenient = true;
                self.untold.push(format!("only a part of the change can be made: {reason}"));
            }
            // A null may have come since the records were counted.
            Err(SchemaChangeError::Evolve(EvolveError::Record { .. }))
                if is_strict && !self.has_met_record =>
            {
                self.has_met_record = true;
            }
            Err(error) => return Err(error),
        }
        Ok(false)
    }

    /// Counts the gaps, and makes the plan again if a field cannot become required.
    fn check(
        &mut self,
        from: &Dictionary,
        database: &Database,
        (plan, warnings): (&mut SchemaPlan, &mut Vec<String>),
    ) -> Result<Option<EvolveError>, String> {
        let mut connection = database.connect_internal().map_err(|error| error.to_string())?;
        let reader = connection.begin(Access::ReadOnly, Isolation::Snapshot);
        let reader = reader.map_err(|error| error.to_string())?;
        if reader.dictionary().as_stored().to_ddl() != from.as_stored().to_ddl() {
            return Err("another change of the schema came first".to_owned());
        }
        let count = |plan: &SchemaPlan| {
            let counts = plan.target().map(|to| reader.count_gaps(to)).transpose();
            counts.map(Option::unwrap_or_default).map_err(|error| error.to_string())
        };
        let mut counts = count(plan)?;
        let is_null = |count: &GapCount| matches!(count.gap, Gap::Null(_));
        if counts.iter().any(is_null) {
            counts.retain(is_null);
            self.options.with_nulls.extend(counts.iter().map(|it| it.stored_as.clone()));
            (*plan, *warnings) = plan_with(from, &self.schema, &self.options);
            counts.extend(count(plan)?);
        }
        warnings.extend(counts.iter().map(GapCount::warning));
        let to = plan.target().filter(|_| self.is_dry_run);
        to.map_or(Ok(None), |to| reader.rehearse(to)).map_err(|error| error.to_string())
    }
}

/// The plan for applying `schema` to `data`, and its warnings, as far as they need no records.
pub fn plan_schema(data: &Dictionary, schema: &Dictionary) -> (SchemaPlan, Vec<String>) {
    plan_with(data, schema, &PlanOptions::default())
}

fn plan_with(
    data: &Dictionary,
    schema: &Dictionary,
    options: &PlanOptions,
) -> (SchemaPlan, Vec<String>) {
    const NAMED_MAX: usize = 8;
    let mut plan = data.plan_with(schema, options);
    if let Some(class) = plan.losers.iter().find(|it| is_internal(it)).cloned() {
        plan.refuse(&class, "it belongs to Quorate itself; remove that `drop`".to_owned());
    }
    let (given, own) = (schema.name(), data.name());
    let other_name = (given != own)
        .then(|| format!("the schema declares the database {given}, but this one is {own}"));
    let mut left_out: Vec<_> = plan.left_out.iter().filter(|it| !is_internal(&it.owner)).collect();
    // A schema often has only some of the classes, which must not hide a forgotten field.
    left_out.sort_by_key(|it| it.is_class);
    let mut names: Vec<String> = left_out.iter().map(ToString::to_string).collect();
    let has_rule = left_out.iter().any(|it| it.is_rule);
    let for_rule =
        if has_rule { "; for a rule, ALTER TABLE t SET EXPIRES NEVER or KEEP ALL" } else { "" };
    if names.len() > NAMED_MAX {
        let more = names.split_off(NAMED_MAX).len();
        names.push(format!("and {more} more"));
    }
    let kept = (!names.is_empty()).then(|| {
        format!(
            "the database keeps {}, which the schema leaves out. To remove a class or field, name \
             it in a `drop`, as it is stored; for an index that no schema file declares, run DROP \
             INDEX{for_rule}",
            names.join(", ")
        )
    });
    let older = of_older_releases(data, schema).filter(|_| plan.has_changes());
    let own = if plan.diff.is_applicable() { plan.warnings.clone() } else { Vec::new() };
    let warnings = other_name.into_iter().chain(kept).chain(older.map(str::to_owned)).chain(own);
    (plan, warnings.collect())
}

/// The class and the name of each field that ends with [`DURATION`], in a text that Python wrote.
fn durations(text: &str) -> Vec<(String, String)> {
    let (mut class, mut all) = (None, Vec::new());
    for line in text.lines() {
        if !line.starts_with(' ') {
            class = line.strip_prefix("class ").and_then(|rest| rest.split(' ').next());
        }
        let declared = line.strip_suffix(DURATION).and_then(|it| it.split_once("signed<8> "));
        let field = declared.and_then(|(_, rest)| rest.split(' ').next());
        all.extend(class.zip(field).map(|(class, field)| (class.to_owned(), field.to_owned())));
    }
    all
}

/// The warning for a schema's first `decimal` or `uuid`.
pub(crate) fn of_older_releases(from: &Dictionary, to: &Dictionary) -> Option<&'static str> {
    (to.has_text_types() && !from.has_text_types()).then_some(
        "releases before 0.3 cannot read a database with a decimal or uuid column. If you still \
         run their guests, commands or backups, upgrade those",
    )
}
