//! Cheap ways into the interpreter that PyO3 does not offer: keywords without a dict, the ordinary
//! attribute lookup, and cells that rely on the interpreter's lock. All are in the stable ABI.

#![allow(unsafe_code, reason = "calls of Python's C interface, and cells without atomic exchanges")]

use std::cell::UnsafeCell;
use std::ffi::CString;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicBool, Ordering};

use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::impl_::trampoline::{MethodDef, fastcall_cfunction_with_keywords as trampoline};
use pyo3::prelude::*;
use pyo3::types::{PyCFunction, PyTuple};
use pyo3::{PyTypeInfo, ffi};

/// The ordinary attribute lookup, for types that override `__getattribute__`.
pub(crate) fn own_attribute<'py>(
    of: &Bound<'py, PyAny>,
    name: &Bound<'py, PyAny>,
) -> PyResult<Bound<'py, PyAny>> {
    // SAFETY: both objects are alive, and the result is a new reference, or null with an error.
    unsafe {
        let found = ffi::PyObject_GenericGetAttr(of.as_ptr(), name.as_ptr());
        Bound::from_owned_ptr_or_err(of.py(), found)
    }
}

/// Calls a function during which the interpreter's end may unwind the thread. PyO3 declares that
/// calls never unwind, so the process aborts if one is inlined into code with destructors.
pub(crate) fn call_unwinding<'py>(
    function: &Bound<'py, PyAny>,
    arguments: impl IntoPyObject<'py, Output = Bound<'py, PyTuple>, Error: Into<PyErr>>,
) -> PyResult<Bound<'py, PyAny>> {
    type Object = *mut ffi::PyObject;
    type Declared = unsafe extern "C" fn(Object, Object) -> Object;
    type Unwinding = unsafe extern "C-unwind" fn(Object, Object) -> Object;
    let arguments = arguments.into_pyobject(function.py()).map_err(Into::into)?;
    // SAFETY: both types pass arguments alike. The objects are alive, and the result is a new
    // reference, or null with an error.
    unsafe {
        let call = std::mem::transmute::<Declared, Unwinding>(ffi::PyObject_CallObject);
        let stays = crate::waiting::Stays; // so that no caller frees an object then
        let result = std::hint::black_box(call)(function.as_ptr(), arguments.as_ptr());
        let _ = std::mem::ManuallyDrop::new(stays);
        Bound::from_owned_ptr_or_err(function.py(), result)
    }
}

/// A built-in function of one argument, to be called without a tuple. `None` for other objects.
#[inline]
pub(crate) fn unary_builtin<'py>(
    function: &Bound<'py, PyAny>,
) -> Option<impl Fn(&Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>>> {
    let pointer = function.cast::<PyCFunction>().ok()?.as_ptr();
    // SAFETY: it is a built-in function, and its flags give the signature. It keeps `owner` alive,
    // and the closure borrows it. The result is a new reference, or null with an error.
    unsafe {
        let call = ffi::PyCFunction_GetFunction(pointer)?;
        let owner = ffi::PyCFunction_GetSelf(pointer);
        (ffi::PyCFunction_GetFlags(pointer) == ffi::METH_O).then_some(
            move |argument: &Bound<'py, PyAny>| {
                Bound::from_owned_ptr_or_err(function.py(), call(owner, argument.as_ptr()))
            },
        )
    }
}

/// A class with a method that takes any keywords, for which PyO3 would build a dict at each call.
pub(crate) trait Keywords: PyTypeInfo {
    const METHOD: &str;

    fn call<'py>(
        slf: &Bound<'py, Self>,
        positional: impl ExactSizeIterator<Item = Bound<'py, PyAny>>,
        keywords: impl Iterator<Item = (Bound<'py, PyAny>, Bound<'py, PyAny>)>,
    ) -> PyResult<Bound<'py, PyAny>>;
}

/// Replaces PyO3's method by [`Keywords::call`], and keeps its signature and documentation.
pub(crate) fn take_keywords<T: Keywords>(py: Python<'_>) -> PyResult<()> {
    let (class, name) = (py.get_type::<T>(), T::METHOD);
    let old = class.getattr(name)?;
    let (signature, text) = (old.getattr("__text_signature__")?, old.getattr("__doc__")?);
    let definition = Box::leak(Box::new(ffi::PyMethodDef {
        ml_name: CString::new(name)?.into_raw(),
        ml_meth: ffi::PyMethodDefPointer { PyCFunctionFastWithKeywords: trampoline::<Entry<T>> },
        ml_flags: ffi::METH_FASTCALL | ffi::METH_KEYWORDS,
        ml_doc: CString::new(format!("{name}{signature}\n--\n\n{text}"))?.into_raw(),
    }));
    // SAFETY: the definition and its texts are never freed, and its flags fit its function.
    let method = unsafe {
        Bound::from_owned_ptr_or_err(py, ffi::PyDescr_NewMethod(class.as_type_ptr(), definition))
    };
    class.setattr(name, method?)
}

/// The way into [`Keywords::call`] through the wrapper of PyO3's own methods. PyO3's public way,
/// `Python::attach`, would wait forever in a subinterpreter, where web servers run programs.
struct Entry<T>(T);

impl<T: Keywords> MethodDef<trampoline::Func> for Entry<T> {
    const METH: trampoline::Func = enter::<T>;
}

unsafe fn enter<T: Keywords>(
    py: Python<'_>,
    slf: *mut ffi::PyObject,
    arguments: *const *mut ffi::PyObject,
    count: ffi::Py_ssize_t,
    names: *mut ffi::PyObject,
) -> PyResult<*mut ffi::PyObject> {
    // SAFETY: the method's descriptor has checked the class of `slf`.
    let slf = unsafe { Borrowed::from_ptr(py, slf).cast_unchecked::<T>() };
    // SAFETY: Python passes null, or a tuple of the keywords' names.
    let names = unsafe {
        Borrowed::from_ptr_or_opt(py, names).map(|names| names.cast_unchecked::<PyTuple>())
    };
    // SAFETY: there are `count` arguments, and then one for each name. No other is asked for.
    let at = |place: isize| unsafe { Bound::from_borrowed_ptr(py, *arguments.offset(place)) };
    let names = names.map_or_else(|| PyTuple::empty(py), Borrowed::to_owned);
    let keywords = names.iter().zip(count..).map(|(name, place)| (name, at(place)));
    T::call(&slf, (0..count).map(at), keywords).map(Bound::into_ptr)
}

/// A value with one user at a time. With an interpreter's lock it needs no atomic exchange, two of
/// which would take a tenth of a loop's step.
#[derive(Default)]
pub(crate) struct Exclusive<T> {
    is_taken: AtomicBool,
    value: UnsafeCell<T>,
}

// SAFETY: as for a mutex: `take` gives the value to one thread at a time.
unsafe impl<T: Send> Sync for Exclusive<T> {}

/// The use of an [`Exclusive`]. Its token keeps it in an attached thread.
pub(crate) struct Taken<'a, T> {
    cell: &'a Exclusive<T>,
    _attached: Python<'a>,
}

impl<T> Exclusive<T> {
    pub(crate) fn new(value: T) -> Self {
        Exclusive { is_taken: AtomicBool::new(false), value: UnsafeCell::new(value) }
    }

    pub(crate) fn get_mut(&mut self) -> &mut T {
        self.value.get_mut()
    }

    /// Waits for the current user, which must be one that neither runs Python nor detaches.
    #[inline]
    pub(crate) fn wait<'a>(&'a self, py: Python<'a>) -> Taken<'a, T> {
        loop {
            match self.take(py) {
                Some(taken) => return taken,
                None => std::thread::yield_now(),
            }
        }
    }

    /// `None` while it is in use.
    #[inline]
    pub(crate) fn take<'a>(&'a self, py: Python<'a>) -> Option<Taken<'a, T>> {
        let was_taken;
        if cfg!(Py_GIL_DISABLED) {
            was_taken = self.is_taken.swap(true, Ordering::Acquire);
        } else {
            was_taken = self.is_taken.load(Ordering::Relaxed);
            self.is_taken.store(true, Ordering::Relaxed);
        }
        (!was_taken).then(|| Taken { cell: self, _attached: py })
    }
}

impl<T> Exclusive<T> {
    /// Shows the value to the collector. One that is in use is skipped, which keeps its objects.
    pub(crate) fn traverse(
        &self,
        visit: &PyVisit<'_>,
        each: fn(&T, &PyVisit<'_>) -> Result<(), PyTraverseError>,
    ) -> Result<(), PyTraverseError> {
        if self.is_taken.load(Ordering::Acquire) {
            return Ok(());
        }
        // SAFETY: nobody has the value, and the collector runs alone.
        each(unsafe { &*self.value.get() }, visit)
    }
}

/// True if this is the only reference to an object. Never without an interpreter's lock.
#[inline]
pub(crate) fn is_unshared<T>(object: &Bound<'_, T>) -> bool {
    // SAFETY: the object is alive.
    !cfg!(Py_GIL_DISABLED) && unsafe { ffi::Py_REFCNT(object.as_ptr()) } == 1
}

/// `class.__new__(class)`, without the lookup and the tuples of such a call.
pub(crate) fn blank<'py>(class: &Bound<'py, pyo3::types::PyType>) -> PyResult<Bound<'py, PyAny>> {
    let (py, class) = (class.py(), class.as_type_ptr());
    // SAFETY: this slot holds null or a `newfunc`, which gives a new reference or an error.
    unsafe {
        let new = ffi::PyType_GetSlot(class, ffi::Py_tp_new);
        let new = std::mem::transmute::<*mut std::ffi::c_void, Option<ffi::newfunc>>(new);
        let (arguments, null) = (PyTuple::empty(py), std::ptr::null_mut());
        Bound::from_owned_ptr_or_err(py, new.map_or(null, |it| it(class, arguments.as_ptr(), null)))
    }
}

/// A Python class that derives from the native class `T`.
pub(crate) struct Subclass<T>(Py<pyo3::types::PyType>, std::marker::PhantomData<fn(T)>);

impl<T: pyo3::PyClass<BaseType = PyAny>> Subclass<T> {
    pub(crate) fn new(class: Bound<'_, PyAny>) -> PyResult<Self> {
        let class = class.cast_into::<pyo3::types::PyType>()?;
        assert!(class.is_subclass_of::<T>()?, "{class} does not derive from its native base");
        Ok(Subclass(class.unbind(), std::marker::PhantomData))
    }

    /// An instance with this native part. No constructor is called.
    #[inline(always)]
    pub(crate) fn make<'py>(&self, py: Python<'py>, base: T) -> PyResult<Bound<'py, PyAny>> {
        let base = PyClassInitializer::from(base);
        // SAFETY: the class derives from `T`, and the result is a new reference.
        unsafe {
            let made =
                pyo3::impl_::pymethods::tp_new_impl::<_, T>(py, base, self.0.as_ptr().cast());
            Bound::from_owned_ptr_or_err(py, made?)
        }
    }
}

/// A subclass of `tuple`.
pub(crate) struct TupleClass(Py<pyo3::types::PyType>);

impl TupleClass {
    pub(crate) fn new(class: Bound<'_, PyAny>) -> PyResult<TupleClass> {
        let class = class.cast_into::<pyo3::types::PyType>()?;
        assert!(class.is_subclass_of::<PyTuple>()?, "{class} does not derive from tuple");
        Ok(TupleClass(class.unbind()))
    }
}

/// An instance of a subclass of `tuple`, made without a plain tuple before it. The class must have
/// no constructor of its own.
#[inline(always)]
pub(crate) fn tuple_of_class<'py>(
    class: &TupleClass,
    py: Python<'py>,
    length: usize,
    mut item: impl FnMut(usize) -> PyResult<Bound<'py, PyAny>>,
) -> PyResult<Bound<'py, PyAny>> {
    let class = class.0.bind(py);
    // SAFETY: this is a constant of the interpreter.
    let is_hash_kept = unsafe { ffi::Py_Version } >= 0x030E_0000;
    // SAFETY: the class derives from `tuple`, and either call gives a new reference or an error.
    // Nobody else has the tuple while it gets its items, and a missing item is freed as none.
    unsafe {
        let made = match is_hash_kept {
            // Since Python 3.14 a tuple has a field for its hash, which only its constructor sets.
            true => ffi::PyTuple_New(length as isize),
            false => ffi::PyType_GenericAlloc(class.as_ptr().cast(), length as isize),
        };
        let made = Bound::from_owned_ptr_or_err(py, made)?;
        for at in 0..length {
            ffi::PyTuple_SetItem(made.as_ptr(), at as isize, item(at)?.into_ptr());
        }
        if is_hash_kept { class.call1((made,)) } else { Ok(made) }
    }
}

impl<T> Deref for Taken<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        // SAFETY: this is the cell's only `Taken`.
        unsafe { &*self.cell.value.get() }
    }
}

impl<T> DerefMut for Taken<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        // SAFETY: this is the cell's only `Taken`.
        unsafe { &mut *self.cell.value.get() }
    }
}

impl<T> Drop for Taken<'_, T> {
    fn drop(&mut self) {
        self.cell.is_taken.store(false, Ordering::Release);
    }
}

/// An object or none, which threads read and replace like an attribute. No Python runs while its
/// cell is taken, so a wait for it is a few instructions long.
pub(crate) struct Slot<T>(Exclusive<Option<Py<T>>>);

impl<T> Default for Slot<T> {
    fn default() -> Self {
        Slot::new(None)
    }
}

impl<T> Slot<T> {
    pub(crate) fn new(value: Option<Bound<'_, T>>) -> Self {
        Slot(Exclusive::new(value.map(Bound::unbind)))
    }

    #[inline]
    pub(crate) fn get<'py>(&self, py: Python<'py>) -> Option<Bound<'py, T>> {
        self.0.wait(py).as_ref().map(|value| value.bind(py).clone())
    }

    #[inline]
    pub(crate) fn set(&self, py: Python<'_>, value: Option<Bound<'_, T>>) {
        let old = std::mem::replace(&mut *self.0.wait(py), value.map(Bound::unbind));
        drop(old.map(|old| old.into_bound(py)));
    }

    /// True if both hold the same object, or none.
    #[inline]
    pub(crate) fn is(&self, py: Python<'_>, other: &Self) -> bool {
        let address = |slot: &Self| slot.0.wait(py).as_ref().map(Py::as_ptr);
        address(self) == address(other)
    }

    pub(crate) fn traverse(&self, visit: &PyVisit<'_>) -> Result<(), PyTraverseError> {
        // SAFETY: the collector runs alone, and stops other threads only where Python may run.
        visit.call(unsafe { &*self.0.value.get() })
    }
}

/// The memory of a column as a buffer of Arrow, which keeps only that column alive.
pub(crate) fn lent_buffer<T: arrow_buffer::ArrowNativeType>(
    series: &std::sync::Arc<quorate_sql::Series>,
    part: fn(&quorate_sql::Values) -> Option<&Vec<T>>,
) -> Option<arrow_buffer::ScalarBuffer<T>> {
    let items = part(&series.values)?.as_slice();
    let start = std::ptr::NonNull::from(items).cast::<u8>();
    let owner = std::sync::Arc::clone(series);
    // SAFETY: a plain function can only return items that the series owns, or static ones. The
    // buffer keeps the series alive, and nothing changes a series that is shared.
    let buffer =
        unsafe { arrow_buffer::Buffer::from_custom_allocation(start, size_of_val(items), owner) };
    Some(buffer.into())
}
