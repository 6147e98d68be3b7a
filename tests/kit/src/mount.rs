//! Mounts a second disk that only the calling test sees. Root can do that, and on some systems any
//! user can as the root of a namespace. Elsewhere the test is skipped.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, thread};

use crate::skip;

const IS_INSIDE: &str = "QUORATE_TEST_MAY_MOUNT";

/// The proof that this process has mounts of its own.
pub struct Mounts(());

/// A mounted disk. Dropping it unmounts the disk.
pub struct Mounted(PathBuf);

impl Mounts {
    /// Runs the calling test again in a process with mounts of its own, and returns `Some` there.
    /// The first process gets `None` once the second has passed, and has nothing left to do.
    ///
    /// # Panics
    ///
    /// If the test fails in the second process.
    pub fn private() -> Option<Self> {
        if env::var_os(IS_INSIDE).is_some() {
            return Some(Self(()));
        }
        let test = thread::current().name().expect("a test's thread has its name").to_owned();
        let mut refusal = String::new();
        for user in [&[][..], &["--map-root-user"]] {
            let ran = Command::new("unshare")
                .args(user)
                .args(["--mount", "--propagation", "private"])
                .arg(env::current_exe().expect("the test's program exists"))
                .args(["--exact", &test, "--nocapture"])
                .env(IS_INSIDE, "")
                .output();
            refusal = match ran {
                Ok(ran) if ran.status.success() => {
                    let has_run = String::from_utf8_lossy(&ran.stdout).contains("1 passed");
                    assert!(has_run, "there is no test {test}");
                    return None;
                }
                Ok(ran) if ran.stdout.is_empty() => String::from_utf8_lossy(&ran.stderr).into(),
                Ok(ran) => panic!("{}", String::from_utf8_lossy(&ran.stderr)),
                Err(error) => error.to_string(),
            };
        }
        skip(&format!("no disk can be mounted: {refusal}"));
        None
    }

    /// Mounts an empty disk in memory at a folder. If that fails, the test is skipped.
    pub fn disk_at(&self, folder: &Path) -> Option<Mounted> {
        self.disk_of("50%", folder)
    }

    /// As [`Mounts::disk_at`], with a size such as `8m`.
    pub fn disk_of(&self, size: &str, folder: &Path) -> Option<Mounted> {
        let options = ["-t", "tmpfs", "-o", &format!("size={size}"), "none"];
        let mounted = Command::new("mount").args(options).arg(folder).status();
        if !mounted.is_ok_and(|status| status.success()) {
            skip("no disk can be mounted, though there is a namespace for it");
            return None;
        }
        Some(Mounted(folder.to_owned()))
    }
}

impl Mounted {
    /// Takes all free room, as another program would. Removing the returned file frees it.
    pub fn fill(&self) -> PathBuf {
        let path = self.0.join("ballast");
        let file = File::options().create(true).append(true).open(&path);
        let mut file = file.expect("an empty file takes no room");
        while file.write_all(&[7; 4096]).is_ok() {}
        path
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        // If this fails, only an empty temporary folder is left behind.
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}
