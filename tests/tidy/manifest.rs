//! A `Cargo.toml` as far as its rules need it.

use toml::{Table, Value};

/// The declarations of a manifest.
#[derive(Debug)]
pub(crate) struct Manifest {
    pub(crate) dependencies: Vec<Dependency>,
    /// `[lints] workspace = true`.
    pub(crate) has_workspace_lints: bool,
    /// The name of the package; a manifest may be of a workspace alone.
    pub(crate) package: Option<String>,
    workspace: Option<Value>,
}

/// One entry of a table of dependencies.
#[derive(Debug)]
pub(crate) struct Dependency {
    pub(crate) name: String,
    /// True in `[dev-dependencies]`.
    pub(crate) for_tests: bool,
    /// True if the version is the workspace's.
    pub(crate) inherited: bool,
    /// True if only a feature turns it on.
    pub(crate) optional: bool,
}

impl Manifest {
    pub(crate) fn parse(text: &str) -> Manifest {
        let root = Value::Table(text.parse::<Table>().expect("a manifest is TOML"));
        let mut dependencies = Vec::new();
        let targets = entries(&root, "target").map(|(_, target)| target);
        for part in targets.chain([&root]) {
            for table in ["dependencies", "dev-dependencies", "build-dependencies"] {
                dependencies.extend(entries(part, table).map(|(name, entry)| Dependency {
                    name: name.clone(),
                    for_tests: table == "dev-dependencies",
                    inherited: is_set(entry, "workspace"),
                    optional: is_set(entry, "optional"),
                }));
            }
        }
        let name = root.get("package").and_then(|package| package.get("name")?.as_str());
        Manifest {
            dependencies,
            has_workspace_lints: root.get("lints").is_some_and(|lints| is_set(lints, "workspace")),
            package: name.map(str::to_owned),
            workspace: root.get("workspace").cloned(),
        }
    }

    pub(crate) fn is_workspace(&self) -> bool {
        self.workspace.is_some()
    }

    /// The package behind a name in the workspace's table of dependencies, which may rename it.
    pub(crate) fn package_of<'m>(&'m self, name: &'m str) -> &'m str {
        let entry = self.workspace.as_ref().and_then(|all| all.get("dependencies")?.get(name));
        entry.and_then(|entry| entry.get("package")?.as_str()).unwrap_or(name)
    }

    /// The version that the workspace's table of dependencies asks for; none for a path.
    pub(crate) fn version_of(&self, name: &str) -> Option<&str> {
        let entry = self.workspace.as_ref()?.get("dependencies")?.get(name)?;
        entry.get("version").unwrap_or(entry).as_str()
    }
}

fn entries<'v>(value: &'v Value, key: &str) -> impl Iterator<Item = (&'v String, &'v Value)> {
    value.get(key).and_then(Value::as_table).into_iter().flatten()
}

fn is_set(value: &Value, key: &str) -> bool {
    value.get(key).and_then(Value::as_bool) == Some(true)
}
