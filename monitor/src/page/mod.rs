//! The status page: one document. Its script fetches `status.json` and writes every value as text,
//! so nothing that a node says can become markup. Only the reason why there is no database is in
//! the document itself, for callers that run no script.

use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA256, digest};

const STYLE: &str = include_str!("page.css");
const SCRIPT: &str = include_str!("page.js");

pub(crate) struct Page {
    html: String,
    /// The directives that allow exactly this page's style and script, and its requests.
    pub(crate) allowed: String,
}

impl Page {
    pub(crate) fn html(&self, reason: Option<&str>) -> String {
        const DETAIL: &str = r#"<p id="detail">"#;
        let Some(reason) = reason else { return self.html.clone() };
        let text = reason.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        self.html.replacen(DETAIL, &format!("{DETAIL}This node cannot commit: {text}."), 1)
    }
}

pub(crate) fn page() -> &'static Page {
    static PAGE: LazyLock<Page> = LazyLock::new(|| {
        // A browser hashes the text with the line ends that its parser leaves.
        let [style, script] = [STYLE, SCRIPT].map(|text| text.replace("\r\n", "\n"));
        let hash = |text: &str| STANDARD.encode(digest(&SHA256, text.as_bytes()));
        Page {
            html: include_str!("page.html")
                .replace("<style></style>", &format!("<style>{style}</style>"))
                .replace("<script></script>", &format!("<script>{script}</script>")),
            allowed: format!(
                "; style-src 'sha256-{}'; script-src 'sha256-{}'; connect-src 'self'; \
                 img-src data:; base-uri 'none'; form-action 'none'",
                hash(&style),
                hash(&script)
            ),
        }
    });
    &PAGE
}
