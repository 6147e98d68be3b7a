# The manual as a site: `cargo xtask site`. Its hooks, styles and tests are in tests/site.
site_name: Quorate
site_description: An embedded, replicated, in-memory database for Python and Rust
site_dir: target/site
use_directory_urls: false # so that it can be read without a server
strict: true

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  custom_dir: tests/site/theme
  font: false # they would come from another host
  icon:
    logo: material/database
  features:
    - content.code.copy
    - navigation.footer
    - navigation.tabs
    - toc.follow

extra:
  generator: false
  polyfills:
    - assets/iframe-worker.js # without a file of this name, `offline` loads one from another host

extra_css:
  - assets/manual.css

hooks:
  - tests/site/pages.py
  - tests/site/rustdoc.py

markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      toc_depth: 3

plugins:
  - search:
      separator: '[\s\-,:;!=\[\]()"`/]+|\.(?!\d)|&[lg]t;' # splits Table.get and Database::open
  - offline
  - mkdocstrings:
      handlers:
        python:
          paths: [bindings/python/python]
          options:
            allow_inspection: false # reads the sources, so nothing has to be compiled
            extensions: [tests/site/docstrings.py]
            docstring_style: null
            filters: ["!^_", "!^[A-Z]$", "^__version__$"] # no private names or type variables
            group_by_category: false
            inherited_members: true
            line_length: 80
            members_order: source
            merge_init_into_class: true
            overloads_only: true
            separate_signature: true
            show_if_no_docstring: true
            show_signature_annotations: true
            show_root_toc_entry: false
            show_source: false
            signature_crossrefs: true

# The hooks add reference/rust.md and the pages under repository/.
nav:
  - Home: index.md
  - Start:
      - Installing: start/install.md
      - Tutorial: start/tutorial.md
      - Concepts: start/concepts.md
      - Tour: start/tour.md
      - Comparison: start/comparison.md
  - Guides:
      - Python: guides/python.md
      - Typed tables in Python: guides/python-types.md
      - FastAPI: guides/fastapi.md
      - Rust: guides/rust.md
      - C: guides/c.md
      - C++: guides/cpp.md
      - Building with C: guides/c-install.md
      - SQL: guides/sql.md
      - SQL in Python: guides/python-sql.md
      - SQLite files: guides/sqlite.md
      - Unchanged SQLite programs: guides/sqlite-run.md
      - Java, Node.js, Go and Ruby: guides/sqlite-drivers.md
      - Current reads: guides/current-reads.md
      - Indexes: guides/indexes.md
      - Expiry: guides/expiry.md
      - Shell, import and export: guides/shell.md
      - Deploying a new version: guides/deployments.md
      - Schema changes: guides/schema-changes.md
      - Procedures: guides/procedures.md
      - Workers and guests: guides/workers.md
      - Speed in Rust: guides/rust-speed.md
      - Scaling a cluster: guides/scaling.md
  - Coordination:
      - Overview: coordination/overview.md
      - Recipes in Python: coordination/recipes.md
      - Recipes in Rust: coordination/recipes-rust.md
      - Shared objects: coordination/shared-objects.md
  - ZooKeeper:
      - Overview: zookeeper/overview.md
      - Configuration: zookeeper/configuration.md
      - Ensembles: zookeeper/ensembles.md
      - Client ports: zookeeper/ports.md
      - Migration: zookeeper/migration.md
  - Compatibility:
      - eXtremeDB in C: compatibility/extremedb-c.md
      - eXtremeDB in Python: compatibility/extremedb.md
      - Pyro: compatibility/pyro.md
      - Service registry: compatibility/registry.md
  - Operating:
      - Starting and stopping: operating/nodes.md
      - quorate serve: operating/serve.md
      - Deploying: operating/deploying.md
      - Two nodes and an arbiter: operating/pairs.md
      - Upgrading: operating/upgrading.md
      - Backups: operating/backups.md
      - Failures and repairs: operating/failures.md
      - Three bad days: operating/bad-days.md
      - Monitoring: operating/monitoring.md
      - TLS: operating/tls.md
      - Encryption at rest: operating/encryption.md
      - Roles: operating/roles.md
      - Memory: operating/memory.md
      - Disks: operating/disks.md
  - Reference:
      - The command: reference/command.md
      - Errors: reference/errors.md
      - Parameters: reference/parameters.md
      - Schema language: reference/schema.md
      - Guarantees: reference/guarantees.md
      - Limits: reference/limits.md
      - Glossary: reference/glossary.md
      - Python API:
          - Modules: reference/python/index.md
          - quorate: reference/python/quorate.md
          - quorate.options: reference/python/options.md
          - quorate.status: reference/python/status.md
          - quorate.aio: reference/python/aio.md
          - quorate.dbapi: reference/python/dbapi.md
          - quorate.sqlalchemy: reference/python/sqlalchemy.md
          - quorate.sqlite: reference/python/sqlite.md
          - quorate.testing: reference/python/testing.md
          - quorate.zookeeper: reference/python/zookeeper.md
          - quorate.recipes: reference/python/recipes.md
          - quorate.registry: reference/python/registry.md
          - quorate.naming: reference/python/naming.md
          - quorate.exdb: reference/python/exdb.md
      - Rust API: reference/rust.md
      - C API: reference/c.md
      - Changelog: repository/CHANGELOG.md
  - Internals:
      - Replication: internals/replication.md
      - Performance: internals/performance.md
      - Threat model: internals/threat-model.md
      - Architecture: repository/ARCHITECTURE.md
      - Formats on disk: repository/engine/log/FORMATS.md
      - Testing: repository/tests/README.md
      - Contributing: repository/CONTRIBUTING.md
      - Releasing: repository/RELEASING.md
      - Security policy: repository/SECURITY.md
