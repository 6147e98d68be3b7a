//! `mco_db_save` and `mco_db_load`. An image is an ordinary full backup.

use std::ffi::{c_char, c_int, c_void};
use std::fs;

use quorate::{
    Backup, BackupError, Database, Dictionary, ImageError, OpenError, Options, RestoreError,
};

use super::codes::{
    E_DISK, E_LOAD_DATA, E_LOAD_DICT, E_NOMEM, E_READ_STREAM, E_WRITE_STREAM, S_OK, call, refused,
};
use super::instances::instance_of;
use super::opening::{Device, Params, Plan, not_opened, open_standalone};
use super::sessions::Session;
use super::streams::{ReadFunction, Stream, WriteFunction, with_stream};
use crate::objects::object;
use crate::pointers::{null, string};
use crate::results::{Answer, Failure};

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_db_save(
    handle: *mut c_void,
    write: Option<WriteFunction>,
    db: *mut Session,
) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let (instance, db) = unsafe { (instance_of(db)?, object(db)?) };
        let write = write.ok_or_else(|| null("writer"))?;
        db.with(|session| session.expect_idle())?;
        // Under one lock, or an attach between the two would leave the copy without its key.
        let detached = instance.detached.read();
        let (database, key) =
            (instance.database()?, detached.as_ref().and_then(|it| it.key.clone()));
        drop(detached);
        // SAFETY: the rules.
        let function =
            |bytes: &mut [u8]| unsafe { write(handle, bytes.as_ptr().cast(), bytes.len()) };
        with_stream(function, move |stream| {
            let saved = match &key {
                Some(key) => database.backup_with_key(stream, key),
                None => database.backup(stream),
            };
            saved.map(|_| S_OK).map_err(not_saved)
        })
    })
}

fn not_saved(error: BackupError) -> Failure {
    let why = match error {
        BackupError::Write(why) => why.to_string(),
        other => other.to_string(),
    };
    let advice = "Discard what was written, and save again";
    Failure::new(E_WRITE_STREAM, format_args!("not saved: the stream failed: {why}. {advice}"))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_db_load(
    handle: *mut c_void,
    read: Option<ReadFunction>,
    name: *const c_char,
    schema: *const c_char,
    devices: *const Device,
    count: u16,
    params: *const Params,
) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let (name, plan) =
            unsafe { (string(name, "name")?, Plan::new(schema, devices, count.into(), params)?) };
        let read = read.ok_or_else(|| null("reader"))?;
        // SAFETY: the rules.
        let function = |to: &mut [u8]| unsafe { read(handle, to.as_mut_ptr().cast(), to.len()) };
        with_stream(function, |stream| {
            open_standalone(name, plan, |schema, options| load(name, &schema, options, stream))
        })
    })
}

fn load(name: &str, schema: &Dictionary, options: Options, stream: Stream) -> Answer<Database> {
    let disk = options.durability.as_ref();
    let backup = Backup::read_unbuffered(stream, disk.and_then(|disk| disk.key.as_ref()));
    let backup = backup.map_err(not_loaded)?.only_if_it_fits();
    let has_new_defaults = compare_schemas(backup.dictionary(), schema)?;
    let new_folder = disk.map(|disk| disk.folder.clone()).filter(|folder| !folder.exists());
    let database = Database::restore(name, backup, options.clone()).map_err(|error| {
        let OpenError::Restore(error) = error else { return not_opened(error) };
        // After these errors the folder may be that of another process.
        if !matches!(error, RestoreError::NotEmpty | RestoreError::Durable(_)) {
            // Otherwise the next start would take it for an existing, empty database.
            let _ = new_folder.as_ref().map(fs::remove_dir_all);
        }
        not_loaded(error)
    })?;
    if !has_new_defaults {
        return Ok(database);
    }
    with_defaults_of(schema, name, database, options)
        .inspect_err(|_| drop(new_folder.map(fs::remove_dir_all)))
}

fn with_defaults_of(
    program: &Dictionary,
    name: &str,
    loaded: Database,
    options: Options,
) -> Answer<Database> {
    if options.durability.is_some() {
        // Only an opening stores a schema as the application's own.
        loaded.close().map_err(|why| refused(E_DISK, why))?;
        drop(loaded);
        return Database::open(name, program.clone(), options).map_err(not_opened);
    }
    let saved = loaded.dictionary();
    loaded.change_schema(saved, &saved.for_program(program)).map_err(|why| {
        Failure::new(E_LOAD_DICT, format!("not loaded: the image has other defaults: {why}"))
    })?;
    Ok(loaded)
}

/// Accepts the data that the program could open on disk without converting it. True if defaults
/// differ: earlier releases read an octal one of the same schema file as decimal.
fn compare_schemas(saved: &Dictionary, program: &Dictionary) -> Answer<bool> {
    let wanted = saved.for_program(program);
    let diff = saved.diff(&wanted);
    let is_edit = diff.changes().iter().all(|it| it.old.is_some() && it.new.is_some());
    let has_changes = !diff.changes().is_empty();
    if saved.serves(program)
        && (!has_changes || is_edit && diff.is_applicable() && wanted.serves(saved))
    {
        return Ok(has_changes);
    }
    let text =
        "not loaded: the image has a different schema. Load it with the schema that saved it";
    Err(Failure::new(E_LOAD_DICT, format!("{text}\n{}", saved.diff(program)).trim_end()))
}

fn not_loaded(error: RestoreError) -> Failure {
    let (code, why) = match error {
        RestoreError::Image(ImageError::Memory) => {
            return refused(E_NOMEM, "not loaded: the data does not fit")
                .advise("Pass a larger memory device, or allow this process more memory");
        }
        error if error.is_no_memory() => (E_NOMEM, error.to_string()),
        RestoreError::Read(why) => (E_READ_STREAM, format!("the stream failed: {why}")),
        RestoreError::Cut { .. } => (E_READ_STREAM, error.to_string()),
        RestoreError::KeyNeeded => {
            return refused(E_LOAD_DATA, "not loaded: the image is encrypted")
                .advise("Pass a persistent device and the image's cipher_key");
        }
        RestoreError::Schema(_) => (E_LOAD_DICT, error.to_string()),
        RestoreError::NotEmpty => {
            let cause = "not loaded: the data directory already contains a database";
            return Failure::new(E_DISK, cause).advise("Restore into a new directory");
        }
        RestoreError::Durable(why) => return Failure::new(E_DISK, format!("not loaded: {why}")),
        other => (E_LOAD_DATA, other.to_string()),
    };
    Failure::new(code, format!("not loaded: {why}"))
}
