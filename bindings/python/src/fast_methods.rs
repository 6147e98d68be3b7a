//! Methods that are functions of Python, and still run without a frame.
//!
//! A frame costs a tenth of a short statement. A native method has none, but programs can tell the
//! difference: it has no annotations, takes no `self` by keyword, and gets none from a mock. So the
//! class keeps its function, inside of a descriptor. A call with positional arguments goes straight
//! to native code. All other calls go to the function, and so do all attributes.

#![allow(unsafe_code, reason = "PyO3 cannot make a type whose objects are called as methods")]

use std::ffi::{c_int, c_void};
use std::mem::offset_of;
use std::ptr::null_mut;

use pyo3::PyTypeInfo;
use pyo3::ffi::{self, PyObject};
use pyo3::impl_::trampoline::{MethodDef, fastcall_cfunction_with_keywords as trampoline};
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyDict, PyTuple};

/// `Py_TPFLAGS_HAVE_VECTORCALL` and the flag among a call's count of arguments. The stable ABI
/// names them since Python 3.12, and 3.11 has the same.
const HAS_VECTORCALL: std::ffi::c_ulong = 1 << 11;
const ARGUMENTS_OFFSET: usize = 1 << (usize::BITS - 1);

/// The native form of a method. It does exactly what the function does.
pub(crate) trait Native {
    type Class: PyTypeInfo;

    /// None leaves these arguments to the function.
    fn call<'py>(
        slf: &Bound<'py, Self::Class>,
        arguments: &[Bound<'py, PyAny>],
    ) -> Option<PyResult<Bound<'py, PyAny>>>;
}

/// The descriptor. It is never freed, and neither are the objects that it refers to.
#[repr(C)]
struct Method {
    object: PyObject,
    vectorcall: ffi::PyCFunctionFastWithKeywords,
    function: *mut PyObject,
    /// `types.MethodType`.
    bound_method: *mut PyObject,
    weak_references: *mut PyObject,
}

/// Puts the function that a class has under this name into a descriptor.
pub(crate) fn speed_up<N: Native>(owner: &Bound<'_, PyAny>, name: &str) -> PyResult<()> {
    static CLASS: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let py = owner.py();
    let function = owner.getattr(name)?;
    let bound_method = py.import("types")?.getattr("MethodType")?;
    let class = CLASS.get_or_try_init(py, || make_class(py).map(Bound::unbind))?;
    // SAFETY: the objects of this class are a `Method`, which the allocation fills with zeros.
    // Nobody else has the new one while it gets its fields.
    let method = unsafe {
        let made = ffi::PyType_GenericAlloc(class.as_ptr().cast(), 0);
        let method = Bound::from_owned_ptr_or_err(py, made)?;
        (&raw mut (*made.cast::<Method>()).vectorcall).write(trampoline::<Entry<N>>);
        (&raw mut (*made.cast::<Method>()).function).write(function.into_ptr());
        (&raw mut (*made.cast::<Method>()).bound_method).write(bound_method.into_ptr());
        method
    };
    let _never_freed = method.clone().into_ptr();
    owner.setattr(name, method)
}

fn make_class(py: Python<'_>) -> PyResult<Bound<'_, PyAny>> {
    let member = |name: &'static std::ffi::CStr, offset: usize| ffi::PyMemberDef {
        name: name.as_ptr(),
        type_code: ffi::Py_T_PYSSIZET,
        offset: offset as isize,
        flags: ffi::Py_READONLY,
        doc: std::ptr::null(),
    };
    let mut members = [
        member(c"__vectorcalloffset__", offset_of!(Method, vectorcall)),
        member(c"__weaklistoffset__", offset_of!(Method, weak_references)),
        ffi::PyMemberDef::default(),
    ];
    let slot = |slot, pfunc: *mut c_void| ffi::PyType_Slot { slot, pfunc };
    let mut slots = [
        slot(ffi::Py_tp_members, members.as_mut_ptr().cast()),
        slot(ffi::Py_tp_call, call as ffi::ternaryfunc as *mut c_void),
        slot(ffi::Py_tp_descr_get, bind as ffi::descrgetfunc as *mut c_void),
        slot(ffi::Py_tp_getattro, attribute as ffi::getattrofunc as *mut c_void),
        slot(ffi::Py_tp_setattro, set_attribute as ffi::setattrofunc as *mut c_void),
        slot(ffi::Py_tp_repr, repr as ffi::reprfunc as *mut c_void),
        slot(0, null_mut()),
    ];
    let flags = HAS_VECTORCALL
        | ffi::Py_TPFLAGS_METHOD_DESCRIPTOR
        | ffi::Py_TPFLAGS_IMMUTABLETYPE
        | ffi::Py_TPFLAGS_DISALLOW_INSTANTIATION;
    let mut specification = ffi::PyType_Spec {
        name: c"quorate._native.FastMethod".as_ptr(),
        basicsize: size_of::<Method>() as c_int,
        itemsize: 0,
        flags: flags as std::ffi::c_uint,
        slots: slots.as_mut_ptr(),
    };
    // SAFETY: each slot has a function of its type, and the offsets are those of `Method`. Python
    // copies the slots and the members, and the names are static.
    let class =
        unsafe { Bound::from_owned_ptr_or_err(py, ffi::PyType_FromSpec(&mut specification))? };
    // A function is copied and pickled by its name.
    let name_of = py.import("operator")?.call_method1("attrgetter", ("__qualname__",))?;
    py.import("copyreg")?.call_method1("pickle", (&class, name_of))?;
    Ok(class)
}

/// # Safety
/// `method` is a `Method`. Python passes only that to the slots of its class, which is final.
unsafe fn function_of(method: *mut PyObject) -> *mut PyObject {
    // SAFETY: by the caller.
    unsafe { (*method.cast::<Method>()).function }
}

unsafe extern "C" fn call(
    method: *mut PyObject,
    arguments: *mut PyObject,
    keywords: *mut PyObject,
) -> *mut PyObject {
    // SAFETY: the arguments are passed on as they came.
    unsafe { ffi::PyObject_Call(function_of(method), arguments, keywords) }
}

/// Also `__class__` is the function's, so `inspect` and `mock` take it for that.
unsafe extern "C" fn attribute(method: *mut PyObject, name: *mut PyObject) -> *mut PyObject {
    // SAFETY: as in `call`.
    unsafe { ffi::PyObject_GetAttr(function_of(method), name) }
}

unsafe extern "C" fn set_attribute(
    method: *mut PyObject,
    name: *mut PyObject,
    value: *mut PyObject,
) -> c_int {
    // SAFETY: as in `call`.
    unsafe { ffi::PyObject_SetAttr(function_of(method), name, value) }
}

unsafe extern "C" fn repr(method: *mut PyObject) -> *mut PyObject {
    // SAFETY: as in `call`.
    unsafe { ffi::PyObject_Repr(function_of(method)) }
}

/// As for a function, an object gets a bound method.
unsafe extern "C" fn bind(
    method: *mut PyObject,
    object: *mut PyObject,
    _class: *mut PyObject,
) -> *mut PyObject {
    // SAFETY: the objects are alive, and the list of the call's arguments ends with null.
    unsafe {
        if object.is_null() || object == ffi::Py_None() {
            return ffi::Py_NewRef(method);
        }
        let class = (*method.cast::<Method>()).bound_method;
        ffi::PyObject_CallFunctionObjArgs(class, method, object, null_mut::<PyObject>())
    }
}

/// The way into [`Native::call`] through the wrapper of PyO3's own methods.
struct Entry<N>(N);

impl<N: Native> MethodDef<trampoline::Func> for Entry<N> {
    const METH: trampoline::Func = enter::<N>;
}

#[inline(always)]
unsafe fn enter<N: Native>(
    py: Python<'_>,
    method: *mut PyObject,
    arguments: *const *mut PyObject,
    count: ffi::Py_ssize_t,
    names: *mut PyObject,
) -> PyResult<*mut PyObject> {
    // SAFETY: Python passes null, or a tuple of the keywords' names.
    let names = unsafe { Borrowed::from_ptr_or_opt(py, names).map(|it| it.cast_unchecked()) };
    let keywords = names.map_or(0, |names: Borrowed<'_, '_, PyTuple>| names.len());
    let all: &[Bound<'_, PyAny>] = match (count as usize & !ARGUMENTS_OFFSET) + keywords {
        0 => &[],
        // SAFETY: so many objects are alive during the call, and a `Bound` is a pointer to one.
        length => unsafe { std::slice::from_raw_parts(arguments.cast(), length) },
    };
    if let ([first, rest @ ..], 0) = (all, keywords)
        && let Ok(slf) = first.cast::<N::Class>()
        && let Some(result) = N::call(slf, rest)
    {
        return result.map(Bound::into_ptr);
    }
    // SAFETY: only a `Method` has this entry, and its function is never freed.
    let function = unsafe { Borrowed::from_ptr(py, function_of(method)) };
    call_function(&function, all, names.as_deref()).map(Bound::into_ptr)
}

/// The last of `all` arguments are those of the `names`.
#[cold]
fn call_function<'py>(
    function: &Bound<'py, PyAny>,
    all: &[Bound<'py, PyAny>],
    names: Option<&Bound<'py, PyTuple>>,
) -> PyResult<Bound<'py, PyAny>> {
    let (positional, named) = all.split_at(all.len() - names.map_or(0, |names| names.len()));
    let keywords = PyDict::new(function.py());
    for (name, value) in names.into_iter().flatten().zip(named) {
        keywords.set_item(name, value)?;
    }
    function.call(PyTuple::new(function.py(), positional)?, Some(&keywords))
}
