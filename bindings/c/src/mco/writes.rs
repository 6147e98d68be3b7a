//! Creates, changes and deletes objects.

use std::ffi::c_int;

use quorate::Value;
use quorate::schema::{EventKind, FieldId, Type};

use super::catalog::{ClassName, FieldName};
use super::codes::{S_OK, call};
use super::events::{AFTER, BEFORE, announce};
use super::forms::{expect_size, load, number, other_type, text, zero};
use super::reads::{Path, Target, WHOLE, absent, beyond, giving};
use super::sessions::{Obj, Session, Trans};
use crate::connection::Tx;
use crate::pointers::{array, given};
use crate::results::{Answer, QUORATE_BAD_VALUE};

impl Target<'_> {
    /// `body` changes nothing if it fails. Unless it `needs_old`, it replaces the whole value.
    #[inline(always)]
    fn write(&self, needs_old: bool, body: impl Fn(&mut Value, &Path) -> Answer<()>) -> Answer {
        let apply = |session: &mut Session, tx: Tx| {
            let path = self.path(tx)?;
            let (field, inner) = ((self.object.handle(), path.steps[0] as usize), &path.steps[1..]);
            let drafts = &mut session.writing(tx)?.drafts;
            let changed = drafts.change(tx, field, needs_old || !inner.is_empty(), |value| {
                let step = |value, at: &u32| Ok(&mut inside(value, *at, 1)?[0]);
                let value: Answer<_> = inner.iter().try_fold(value, step);
                body(value?, &path)
            });
            match &changed {
                Ok(()) if !needs_old => drafts.forget_refusal(field.0, &path.steps),
                Err(why)
                    if why.code() == QUORATE_BAD_VALUE && b"bcs".contains(&self.field.form) =>
                {
                    drafts.note_refusal(tx, field.0, &path.steps, why);
                }
                _ => {}
            }
            changed
        };
        let watched = self.object.with(|session, tx| {
            if session.instance.events.have_handlers() {
                return Ok(Some(EventKind::Field(FieldId(self.path(tx)?.steps[0]))));
            }
            apply(session, tx).map(|()| None)
        })?;
        if let Some(kind) = watched {
            announce(*self.object, kind, BEFORE)?;
            self.object.with(apply)?;
            announce(*self.object, kind, AFTER)?;
        }
        Ok(S_OK)
    }

    /// Creates or erases an optional value.
    pub(super) fn mark(&self, is_there: bool) -> Answer {
        self.write(is_there, |value, path| {
            if !is_there {
                *value = Value::Null;
            } else if value.is_null() {
                *value = zero(path.schema, path.ty);
            }
            Ok(())
        })
    }
}

/// Some items or members.
fn inside(value: &mut Value, first: u32, count: u32) -> Answer<&mut [Value]> {
    let (Value::List(all) | Value::Struct(all)) = value else { return Err(absent()) };
    let (first, length) = (first as usize, all.len());
    all.get_mut(first..first + count as usize).ok_or_else(|| beyond(first.max(length), length))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_new(
    t: Trans,
    class: &'static ClassName,
    handle: *mut Obj,
) -> c_int {
    // SAFETY: the rules.
    unsafe {
        giving(handle, |out| {
            t.with(|session, tx| {
                let class = session.catalog.class(tx, class)?;
                let draft = session.writing(tx)?.drafts.create(tx, class.def)?;
                out.set(session.show(class, draft, None));
                Ok(S_OK)
            })
        })
    }
}

/// Runs the handlers for a new object, once that has its oid.
#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_announce(handle: *const Obj) -> c_int {
    // SAFETY: the rules.
    call(|| announce(*unsafe { given(handle, "handle") }?, EventKind::New, BEFORE))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_delete(handle: *const Obj, announces: c_int) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let object = *unsafe { given(handle, "handle") }?;
        if announces != 0 {
            announce(object, EventKind::Delete, BEFORE)?;
        }
        object.with(|session, tx| {
            session.writing(tx)?.drafts.record(tx, object.handle())?;
            session.work().drafts.admit(object.class(tx))?;
            session.storing(tx, |drafts| drafts.delete(tx, object.handle()))
        })
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_delete_all(t: Trans, class: &'static ClassName) -> c_int {
    call(|| {
        t.with(|session, tx| {
            let class = session.catalog.class(tx, class)?.def;
            session.writing(tx)?.drafts.admit(class)?;
            session.storing(tx, |drafts| drafts.delete_all(tx, class))
        })
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_checkpoint(handle: *const Obj) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let object = unsafe { given(handle, "handle") }?;
        object.with(|session, tx| {
            session.writing(tx)?.drafts.record(tx, object.handle())?;
            session.storing(tx, |drafts| drafts.store(tx, object.handle()))
        })
    })
}

/// Writes a number, or `count` of them from `item` on.
#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_put(
    handle: *const Obj,
    field: &FieldName,
    item: u32,
    count: u32,
    from: *const u8,
) -> c_int {
    call(|| {
        let (form, width) = (field.form, usize::from(field.width));
        // SAFETY: the rules.
        let (target, bytes) = unsafe {
            (Target::new(handle, field, WHOLE)?, array(from, count as usize * width, "values")?)
        };
        target.write(item != WHOLE, |value, path| {
            let one = |ty, bytes| number(path.schema, ty, (form, load(form, bytes)), path.name);
            if item == WHOLE {
                *value = one(path.ty, bytes)?;
            } else {
                let new = bytes.chunks(width).map(|bytes| one(path.item_type()?, bytes));
                inside(value, item, count)?.swap_with_slice(&mut new.collect::<Answer<Vec<_>>>()?);
            }
            Ok(())
        })
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_write(
    handle: *const Obj,
    field: &FieldName,
    item: u32,
    from: *const u8,
    size: u32,
    appends: c_int,
) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let (target, bytes) =
            unsafe { (Target::new(handle, field, item)?, array(from, size as usize, "value")?) };
        target.write(appends != 0, |value, path| {
            match value {
                Value::Bytes(old) if appends != 0 => {
                    expect_size(path.ty, old.len() + bytes.len(), path.name)?;
                    old.extend_from_slice(bytes);
                }
                _ => *value = text(path.ty, target.field.form, bytes, path.name)?,
            }
            Ok(())
        })
    })
}

/// Checks a `char<n>` of an oid.
#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_oid_text(from: *const u8, size: u32) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let bytes = unsafe { array(from, size as usize, "oid") }?;
        text(&Type::Char(size), b'c', bytes, "oid").map(|_| S_OK)
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_alloc(handle: *const Obj, field: &FieldName, count: u32) -> c_int {
    let resize = |value: &mut Value, path: &Path| {
        let item = zero(path.schema, path.item_type()?);
        match value {
            Value::List(items) => items.resize(count as usize, item),
            Value::Null => *value = Value::List(vec![item; count as usize]),
            _ => return Err(other_type(path.name)),
        }
        Ok(())
    };
    // SAFETY: the rules.
    call(|| unsafe { Target::new(handle, field, WHOLE) }?.write(true, resize))
}

/// Creates or erases an optional field. An item cannot be absent, so it becomes as a new one.
#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_mark(
    handle: *const Obj,
    field: &FieldName,
    item: u32,
    is_there: c_int,
) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let target = unsafe { Target::new(handle, field, item) }?;
        if item == WHOLE {
            return target.mark(is_there != 0);
        }
        target.write(false, |value, path| {
            *value = zero(path.schema, path.ty);
            Ok(())
        })
    })
}
