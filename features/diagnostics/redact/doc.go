// Package redact removes secrets from text that leaves the cluster.
//
// It finds secrets in two ways. Patterns match the formats of keys and tokens, values whose name marks them as
// credentials, and the output of commands in containers. A [Redactor] also matches known values, such as the contents of
// Secrets. It finds them in escaped, base64 and hexadecimal form too, and finds parts of long values.
//
// Neither way can find an unknown secret that looks like ordinary text. Select structured data by allowlist, and use
// this package for the free text that remains.
package redact
