//! `quorate cert`: certificates for clusters that speak TLS.
//!
//! A folder holds one CA and the certificates it issued. Only `renew` overwrites a file in it.

mod issue;

use std::error::Error;
use std::path::{Path, PathBuf};

use quorate::schema::calendar::date_text;
use quorate::{CertificateInfo, NodeId, UserRole, printable};

use self::issue::{Authority, Owner};
use crate::operator::{self, RevokeOptions};
use crate::report::{self, Done};

/// The limit of a common name in X.509, characters.
const NAME_MAX: usize = 64;

/// The most bytes of classes in a certificate: with them it stays within the 16 KiB that nodes take
/// by default.
const CLASSES_BYTES_MAX: usize = 12 << 10;

/// Options of `quorate cert`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct CertOptions {
    /// The subcommand.
    #[command(subcommand)]
    pub(crate) action: CertAction,
}

/// The subcommands of `quorate cert`.
#[derive(clap::Subcommand, Clone, Debug)]
pub(crate) enum CertAction {
    /// Create a certificate authority (CA), which issues the other certificates
    Ca {
        /// Directory for the CA's files, created if it is missing
        folder: PathBuf,
        /// How many days the CA is valid, 1 to 36500
        #[arg(long, value_name = "DAYS", env = "QUORATE_DAYS", default_value_t = 3650)]
        #[arg(value_parser = clap::value_parser!(u64).range(1..=36_500))]
        days: u64,
    },
    /// Create certificates for nodes
    Node {
        /// The directory of the CA
        folder: PathBuf,
        /// The ids of the nodes
        #[arg(required = true, value_name = "ID")]
        ids: Vec<u32>,
        #[command(flatten)]
        life: Life,
    },
    /// Create the certificate for `quorate arbiter`
    Arbiter {
        /// The directory of the CA
        folder: PathBuf,
        #[command(flatten)]
        life: Life,
    },
    /// Create the operator's certificate, for `quorate status`, `member` and `recover`
    Operator {
        /// The directory of the CA
        folder: PathBuf,
        #[command(flatten)]
        life: Life,
    },
    /// Create a certificate with a role, for a person or an application
    User {
        /// The directory of the CA
        folder: PathBuf,
        /// The user's name, such as ann. It appears in the log, the status and the file names
        #[arg(value_parser = user_name)]
        name: String,
        /// monitor (status), reader (also queries and backups), writer (also commits), or operator
        /// (also schema, members and revocations)
        #[arg(long, value_name = "ROLE")]
        role: UserRole,
        /// Limit a reader to these tables, spelled as in the schema, such as Item,Order
        #[arg(long, value_name = "NAMES", value_delimiter = ',', visible_alias = "tables")]
        classes: Vec<String>,
        #[command(flatten)]
        life: Life,
    },
    /// Replace certificates and their keys with new ones that have the same rights
    Renew {
        /// The directory of the CA
        folder: PathBuf,
        /// The certificates' file names in that directory, such as node-0, operator or ann
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        #[command(flatten)]
        life: Life,
    },
    /// Show the name, rights, serial number and expiry date of certificates
    Show {
        /// Certificate files (PEM)
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
    /// Revoke a certificate in a running cluster, and close its connections
    Revoke(RevokeOptions),
    /// Undo a revocation
    Reinstate(RevokeOptions),
}

/// How long the certificates of nodes and users last.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Life {
    /// How many days a new certificate is valid, 1 to 36500
    #[arg(long, value_name = "DAYS", env = "QUORATE_DAYS", default_value_t = 365)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=36_500))]
    days: u64,
}

/// Runs `quorate cert`.
pub(crate) fn run(options: &CertOptions) -> u8 {
    let done = match &options.action {
        CertAction::Ca { folder, days } => make_ca(folder, *days),
        CertAction::Node { folder, ids, life } => make_nodes(folder, ids, life.days),
        CertAction::Arbiter { folder, life } => make_arbiter(folder, life.days),
        CertAction::Operator { folder, life } => {
            make_user(folder, "operator", UserRole::Operator, &[], life.days)
        }
        CertAction::User { folder, name, role, classes, life } => {
            make_user(folder, name, *role, classes, life.days)
        }
        CertAction::Renew { folder, names, life } => renew(folder, names, life.days),
        CertAction::Show { files } => show(files),
        CertAction::Revoke(options) => return operator::revoke(options, true),
        CertAction::Reinstate(options) => return operator::revoke(options, false),
    };
    report::finish(done)
}

fn make_ca(folder: &Path, days: u64) -> Done {
    Authority::create(folder, days)?;
    let shown = folder.display();
    Ok(format!(
        "The CA is made, for {days} days. {shown}/ca.pem is for every node and operator. Whoever \
         has\n{shown}/ca.key can take part in the cluster: keep it away from the nodes.\n\n\
         Next, with the ids of your nodes:  quorate cert node {shown} 0 1 2"
    ))
}

fn make_nodes(folder: &Path, ids: &[u32], days: u64) -> Done {
    let mut ids = ids.to_vec();
    ids.sort_unstable();
    ids.dedup();
    let files: Vec<String> = ids.iter().map(|id| format!("node-{id}")).collect();
    let authority = Authority::read(folder)?;
    issue::refuse_old(folder, &files)?;
    for (id, file) in ids.iter().zip(&files) {
        let owner = Owner { name: file.clone(), nodes: vec![NodeId(*id)], ..Owner::default() };
        authority.issue(file, &owner, days, false)?;
    }
    let shown = folder.display();
    let mut lines = vec![format!("Made, for {days} days:")];
    lines.extend(files.iter().map(|file| format!("  {shown}/{file}.pem and {file}.key")));
    lines.push(format!(
        "\nNext: copy each pair, and ca.pem, to the node's machine, and open the node with\n  \
         ClusterParams::with_tls(TlsParams::new(\"{0}.pem\", \"{0}.key\", \"ca.pem\"))\n\
         or for quorate serve, name their folder in the key tls.\n\
         For quorate status and the like:  quorate cert operator {shown}",
        files[0]
    ));
    Ok(lines.join("\n"))
}

fn make_arbiter(folder: &Path, days: u64) -> Done {
    let authority = Authority::read(folder)?;
    let owner = Owner { name: "arbiter".into(), is_arbiter: true, ..Owner::default() };
    issue::refuse_old(folder, std::slice::from_ref(&owner.name))?;
    authority.issue(&owner.name, &owner, days, false)?;
    let shown = folder.display();
    Ok(format!(
        "Made, for {days} days: {shown}/arbiter.pem and arbiter.key\n\n\
         Next: copy both, and ca.pem, into a folder on the arbiter's machine, and run\n  \
         quorate arbiter --listen 0.0.0.0:7100 --folder DIR --tls FOLDER"
    ))
}

fn make_user(folder: &Path, name: &str, role: UserRole, classes: &[String], days: u64) -> Done {
    expect_classes(role, classes).map_err(|why| format!("nothing was created: {why}"))?;
    let authority = Authority::read(folder)?;
    issue::refuse_old(folder, &[name.to_owned()])?;
    let owner =
        Owner { name: name.into(), role: Some(role), classes: classes.into(), ..Owner::default() };
    authority.issue(name, &owner, days, false)?;
    let shown = folder.display();
    Ok(format!(
        "Made, for {days} days: {shown}/{name}.pem and {name}.key\n\n\
         Next: quorate status --node ADDR --ca {shown}/ca.pem --cert {shown}/{name}.pem \
         --key {shown}/{name}.key\nor set QUORATE_CA, QUORATE_CERT and QUORATE_KEY once"
    ))
}

fn expect_classes(role: UserRole, classes: &[String]) -> Result<(), String> {
    let is_odd = |name: &&String| name.is_empty() || printable(name.trim()) != **name;
    let bytes: usize = classes.iter().map(|name| CertificateInfo::class_uri(name).len() + 4).sum();
    if !classes.is_empty() && role != UserRole::Reader {
        Err(format!("--classes applies only to the role reader, not to {role}"))
    } else if let Some(name) = classes.iter().find(is_odd) {
        Err(format!(
            "{name:?} is not a valid class name. Separate the names with commas and no spaces"
        ))
    } else if bytes > CLASSES_BYTES_MAX {
        Err(format!(
            "the class names need {bytes} bytes, and a certificate holds at most \
             {CLASSES_BYTES_MAX}. List fewer classes"
        ))
    } else {
        Ok(())
    }
}

/// The name becomes that of two files, and a part of the commands that are printed.
fn user_name(name: &str) -> Result<String, String> {
    let is_plain = name.chars().all(|sign| sign.is_alphanumeric() || "._-@+".contains(sign));
    if !is_plain || !name.starts_with(char::is_alphanumeric) || name.chars().count() > NAME_MAX {
        return Err(format!(
            "a name must start with a letter or digit, and have at most {NAME_MAX} letters, digits \
             and ._-@+"
        ));
    }
    if name == "ca" || name.strip_prefix("node-").is_some_and(|id| id.parse::<u32>().is_ok()) {
        return Err("this name is reserved for the files of the CA or of a node".to_owned());
    }
    Ok(name.to_owned())
}

fn renew(folder: &Path, names: &[String], days: u64) -> Done {
    let authority = Authority::read(folder)?;
    let files: Vec<_> = names.iter().map(|it| it.strip_suffix(".pem").unwrap_or(it)).collect();
    let read = |file: &&str| -> Result<CertificateInfo, Box<dyn Error>> {
        let old = CertificateInfo::read(folder.join(format!("{file}.pem")))?;
        if old.nodes.is_empty() && old.role.is_none() && !old.is_arbiter {
            return Err(format!(
                "{file}.pem is not the certificate of a node, an arbiter or a user"
            )
            .into());
        }
        Ok(old)
    };
    let olds = files.iter().map(read).collect::<Result<Vec<_>, _>>();
    let olds = olds.map_err(|why| format!("nothing was renewed: {why}"))?;
    let mut text = format!("Renewed, for {days} days:\n");
    for (file, old) in files.iter().zip(olds) {
        let CertificateInfo { name, nodes, is_arbiter, role, classes, serial, .. } = old;
        let owner = Owner { name, nodes, is_arbiter, role, classes: classes.unwrap_or_default() };
        let issued = authority.issue(file, &owner, days, true);
        issued.map_err(|why| {
            format!(
                "cannot renew {file}: {why}. Any certificates listed before it were renewed. Run \
                 the command again"
            )
        })?;
        let shown = folder.display();
        text += &format!("  {shown}/{file}.pem and {file}.key, in place of serial {serial}\n");
    }
    Ok(text
        + "\nNext: copy each pair to its machine. A running node loads it within a second, without \
               a restart.\nAn old certificate counts until it expires; quorate cert revoke SERIAL \
               ends it sooner.\nThe old keys are kept beside the new ones, in replaced/.")
}

fn show(files: &[PathBuf]) -> Done {
    let mut parts = Vec::new();
    for file in files {
        let CertificateInfo { name, nodes, is_arbiter, role, classes, serial, ends_unix_s, .. } =
            CertificateInfo::read(file)?;
        let of = classes.map(|classes| format!(" of {}", classes.join(", "))).unwrap_or_default();
        let nodes = nodes.iter().map(|node| format!("node {node}"));
        let servers = nodes.chain(is_arbiter.then(|| "arbiter".to_owned()));
        let rights: Vec<_> = servers.chain(role.map(|role| format!("{role}{of}"))).collect();
        let rights = if rights.is_empty() { "none".to_owned() } else { rights.join(", ") };
        let last = date_text((ends_unix_s / 86_400) as i32);
        parts.push(format!("name    {name}\nrole    {rights}\nserial  {serial}\nuntil   {last}"));
    }
    Ok(parts.join("\n\n"))
}
