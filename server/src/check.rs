//! Checks settings and all files that they name, and describes the node that they would start.

use std::fmt::Display;
use std::path::Path;

use nix::unistd::{AccessFlags, access};
use quorate::schema::calendar::date_text;
use quorate::settings::Setting;
use quorate::{DatabaseParams, check_key};

use crate::backups::{Backups, now_s};
use crate::error::Error;
use crate::machine::Machine;
use crate::opening::Plan;
use crate::place::{Evidence, Source};
use crate::program::Program;
use crate::settings::Settings;
use crate::settings::keys::{
    ARBITER, BACKUP_FOLDER, DURABILITY, FOLDER, INSECURE, JOIN, KEY_FILE, LISTEN, MEMORY, NODE_ID,
    RESTORE, SCHEMA, SECRET_FILE, STATUS, TLS, ZOOKEEPER,
};
use crate::{credentials, options, schema_file};

/// A topic, such as `folder`, and what was found about it.
pub type Finding = (&'static str, String);

/// Reads the settings' certificates, secrets, schema and backup, and says what a start would do.
/// Changes nothing and contacts no node, so it may run beside the node. A backup is read whole,
/// and so are the records if they decide whether the schema can be changed.
///
/// # Errors
///
/// [`Error::Setting`] for the first mistake.
pub fn check(settings: &Settings, program: &Program) -> Result<Vec<Finding>, Error> {
    let plan = Plan::new(settings, program)?;
    let evidence = Evidence::gather(settings, Machine::this())?;
    let (folder, has_data) = (settings.own_folder(), evidence.saved.is_some());
    expect_writable(settings, FOLDER, &folder)?;
    let state =
        if has_data { "has this node's data" } else { "has not served with a settings file yet" };
    let mut found = vec![("folder", format!("{}, which {state}", folder.display()))];
    let id = place(settings, &evidence, &mut found)?;
    found.extend(settings.text(ARBITER).map(|address| (ARBITER.name, address.to_owned())));
    admission(settings, id.or(evidence.any_certificate()), &mut found);
    let schema =
        settings.path(SCHEMA).map_or("no schema file".into(), |it| it.display().to_string());
    let classes = plan.judged_dictionary().classes().len();
    found.push(("database", format!("{}; {schema}; classes: {classes}", plan.name)));
    let memory = settings.number(MEMORY).map(|bytes| format!("{} MiB", bytes >> 20));
    found.push(("memory", memory.unwrap_or_else(|| "half of the machine's".to_owned())));
    found.extend(options::memory_excess(settings).map(|why| ("warning", why)));
    let lost = settings.time(DURABILITY).map(|time| format!("a power cut may lose {time:?}"));
    found.push(("durability", lost.unwrap_or_else(|| "sync".to_owned())));
    found.extend(encryption(settings, &folder)?.map(|text| ("encryption", text)));
    rehearse_schema(settings, program, &plan, &mut found)?;
    for key in [LISTEN, STATUS, ZOOKEEPER] {
        found.extend(settings.port(key).map(|address| (key.name, address)));
    }
    found.extend(settings.share().map(|name| ("workers", format!("attach to {name}"))));
    let limit = settings.statement_timeout();
    found.extend(limit.map(|limit| ("statements", format!("are interrupted after {limit:?}"))));
    if let Some(Backups { folder, interval, keep, .. }) = Backups::of(settings, 0, 0) {
        expect_writable(settings, BACKUP_FOLDER, &folder)?;
        let text = format!("every {interval:?} into {}; {keep} are kept", folder.display());
        found.push(("backups", text));
    }
    if settings.has(RESTORE) {
        let params = options::database(settings, program.database.clone())?;
        found.push(("restore", restore(settings, has_data, params)?));
    }
    Ok(found)
}

fn place(
    settings: &Settings,
    evidence: &Evidence<'_>,
    found: &mut Vec<Finding>,
) -> Result<Option<u32>, Error> {
    let place = match evidence.in_folder()? {
        Some(identity) => Some((identity, Source::Folder)),
        None if !settings.list(JOIN).is_empty() => {
            let asked = settings.list(JOIN).join(", ");
            found.push(("node", format!("it will ask {asked} for its id and the list")));
            return Ok(None);
        }
        None => evidence.in_settings()?,
    };
    let Some((identity, source)) = place else {
        if settings.has(NODE_ID) {
            return Err(settings.refuse(NODE_ID.name, evidence.not_listed()));
        }
        found.push(("node", format!("unknown, so it would wait: {}", evidence.not_listed())));
        return Ok(None);
    };
    options::cluster(settings, &identity)?;
    found.push(("node", format!("{} {source}, at {}", identity.node_id, identity.address())));
    let nodes = identity.nodes.iter().map(|member| format!("{} at {}", member.id, member.address));
    found.push(("nodes", nodes.collect::<Vec<_>>().join(", ")));
    Ok(Some(identity.node_id))
}

/// Compares the schema with that of the data, as the start would.
fn rehearse_schema(
    settings: &Settings,
    program: &Program,
    plan: &Plan<'_>,
    found: &mut Vec<Finding>,
) -> Result<(), Error> {
    let untried =
        |why: &dyn Display| ("warning", format!("the schema was not tried on the data: {why}"));
    let stored = match schema_file::stored_schema(settings) {
        Ok(Some(stored)) => stored,
        Ok(None) => return Ok(()),
        Err(error) => {
            found.push(untried(&error));
            return Ok(());
        }
    };
    let data = stored.dictionary().clone();
    let mut schema = plan.judged_dictionary();
    if program.is_absent {
        schema = schema.with_name(data.name());
    }
    match stored.rehearse(&schema, options::database(settings, program.database.clone())?) {
        Ok(Ok(None)) => {}
        Ok(Ok(Some(diff))) => {
            found.push(("schema", format!("the start makes {} change(s)", diff.changes().len())));
        }
        Ok(Err(refusal)) => return Err(settings.refuse(SCHEMA.name, refusal)),
        Err(error) => found.push(untried(&error)),
    }
    let remarks = plan.drops.iter().flat_map(|drops| drops.remarks(settings, &schema, &data));
    found.extend(remarks.map(|(warns, text)| (if warns { "warning" } else { "schema" }, text)));
    Ok(())
}

fn admission(settings: &Settings, id: Option<u32>, found: &mut Vec<Finding>) {
    for (file, certificate) in id.into_iter().flat_map(|id| credentials::certificates(settings, id))
    {
        let last = date_text((certificate.ends_unix_s / 86_400) as i32);
        let days = certificate.ends_unix_s.saturating_sub(now_s()) / 86_400;
        found.push(("tls", format!("{file} is valid until {last}, for {days} more days")));
    }
    let secrets = credentials::RELOADED.iter();
    let secrets = secrets.filter(|key| key.name.ends_with("secret_file") && settings.has(key));
    found
        .extend(secrets.map(|key| ("secret", format!("{} is readable and long enough", key.name))));
    if credentials::takes_user_secret(settings) {
        found.push(("secret", "the user's own, so only this user's programs connect".to_owned()));
    } else if settings.is_on(INSECURE) && !settings.has(TLS) && !settings.has(SECRET_FILE) {
        found.push(("secret", "none: anyone who reaches the node can operate it".to_owned()));
    }
}

fn encryption(settings: &Settings, folder: &Path) -> Result<Option<String>, Error> {
    let (key, former) = options::keys(settings)?;
    let remark = match check_key(folder, key.as_ref(), former.as_ref()) {
        Err(error) => {
            options::explain_key(settings, &error).map_or(Ok(()), Err)?;
            format!(", which was not tried: {error}")
        }
        Ok(()) => String::new(),
    };
    Ok(settings.path(KEY_FILE).map(|file| format!("with the key in {}{remark}", file.display())))
}

fn restore(settings: &Settings, has_data: bool, params: DatabaseParams) -> Result<String, Error> {
    let backup = if has_data { None } else { options::backup(settings)? };
    let Some(backup) = backup else { return Ok("it does not count: the folder has data".into()) };
    let info = backup.verify(params).map_err(|error| settings.refuse(RESTORE.name, error))?;
    Ok(format!("the backup of {} at log index {} is whole", info.name, info.index.0))
}

/// Whether this user can write the folder, or make it.
fn expect_writable(settings: &Settings, key: &Setting, folder: &Path) -> Result<(), Error> {
    let Some(existing) = folder.ancestors().find(|path| path.exists()) else { return Ok(()) };
    let why = match access(existing, AccessFlags::W_OK | AccessFlags::X_OK) {
        _ if !existing.is_dir() => "it is not a directory".to_owned(),
        Err(error) => format!("this user cannot write there ({})", error.desc()),
        Ok(()) => return Ok(()),
    };
    Err(settings.refuse(key.name, format!("{}: {why}", existing.display())))
}
