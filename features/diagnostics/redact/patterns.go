package redact

import (
	"regexp"
	"slices"
	"strings"
)

// pattern matches a secret with the first of its groups that takes part in the match.
type pattern struct {
	// The expression runs only on text that has one of these lowercase keywords, because it is much slower than a search.
	keywords   []string
	expression *regexp.Regexp
}

const (
	credentialName = `(?:pass(?:word|wd|phrase)|_pass|_pwd|secret|token|credentials?|auth|(?:api|access|secret|private)[_-]?key|key-data)`
	// credentialValue is a value in escaped quotes, in double quotes, in single quotes or without quotes.
	credentialValue = `(?:\\+"(.+?)\\+"|"((?:[^"\\\n]|\\.)+)|'([^'\n]+)|([^\s"'\\][^\s"]*))`
	// queryText is the query of a URL. Go's JSON encoder writes an ampersand as an escape sequence.
	queryText = `(?:[^\s"\\]|\\+u0026)+`
)

var credentialKeywords = []string{"pass", "pwd", "secret", "token", "credential", "auth", "key"}

var credentialPatterns = []pattern{
	{credentialKeywords, regexp.MustCompile(`(?i)` + credentialName + `\\*["']?[ \t]*[:=][ \t]*` + credentialValue)},
	{credentialKeywords, regexp.MustCompile(`(?i)(?:^|[\s"\[])--?[\w-]*(?:pass|password|secret|token|api-?key) +` + credentialValue)},
	{[]string{"login"}, regexp.MustCompile(`\blogin\s+\S+\s+password\s+(\S+)`)}, // netrc, as in apt's auth.conf
	{[]string{"authorization", "cookie"}, regexp.MustCompile(`(?i)(?:authorization|cookie)\\*["']?[ \t]*[:=][ \t\[\\"']*([^"\\\n]+)`)},
	{[]string{"bearer"}, regexp.MustCompile(`(?i)\bbearer +([\w.~+/=-]{12,})`)},
	{[]string{"@"}, regexp.MustCompile(`://(?:[^\s/:"]*:)?([^\s/"]+)@`)},
	// A password with a slash. Digits before the slash are a port, as in an image reference with a digest.
	{[]string{"@"}, regexp.MustCompile(`://[^\s/:"@\[]*:((?:\d*[^\s\d/"@][^\s/"@]*)?/[^\s"@]*)@`)},
	{[]string{"@tcp", "@unix"}, regexp.MustCompile(`[\w.-]+:([^\s"]+)@(?:tcp[46]?|unix)\(`)}, // a MySQL data source name
	// The kernel's command line has up to two pairs of CHAP credentials for a root disk on iSCSI.
	{[]string{"=iscsi:"}, regexp.MustCompile(`=iscsi:[^\s:@]+:(\S+)@`)},
	{[]string{"=iscsi:"}, regexp.MustCompile(`=iscsi:[^\s:@]+:([^\s:]+):\S+@`)},
	{[]string{"=iscsi:"}, regexp.MustCompile(`=iscsi:\S+:([^\s:]+)@`)},
	{[]string{"requirepass", "masterauth"}, regexp.MustCompile(`(?i)\b(?:requirepass|masterauth)[ \t]+` + credentialValue)},
	{[]string{"identified"}, regexp.MustCompile(`(?i)\bidentified (?:with \w+ )?by '([^'\n]+)`)},
	{[]string{"password '"}, regexp.MustCompile(`(?i)\bpassword '([^'\n]+)`)},
	{[]string{"eyj"}, regexp.MustCompile(`(eyJ[\w-]{8,}\.[\w.-]+)`)}, // JSON Web Token
	{[]string{"tripod1."}, regexp.MustCompile(`tripod1\.\w+\.([a-z0-9]{6}\.[a-z0-9.]+)`)},
	{[]string{"age-secret-key-"}, regexp.MustCompile(`(AGE-SECRET-KEY-[A-Z0-9-]+)`)},
}

// notAnAssignment exempts errors such as "get token: connection refused", and names such as the image "auth:1.2".
var notAnAssignment = regexp.MustCompile(`^(?:(?:[Ss]ecret|token|credentials?|auth): [A-Za-z][a-z]{0,11}[:,]?|auth:[a-z0-9.:@-]+)$`)

// untrustedPatterns match text that is not a secret by itself, but in which an application can put any secret.
var untrustedPatterns = []pattern{
	{[]string{"?"}, regexp.MustCompile(`https?://[^\s"?]+\?(` + queryText + `)`)},
	// The API server logs the URI of a failed request without a host. The query of `kubectl exec` is its command.
	{[]string{"?"}, regexp.MustCompile(`/[^\s"?]*\?([\w.-]+=` + queryText + `)`)},
	// The first alternatives keep the results of network probes, which noded words itself.
	{[]string{" probe "}, regexp.MustCompile(`(?s)(?i:liveness|readiness|startup) probe (?:failed|warning|errored[a-z ]*): ` +
		`(?:HTTP probe failed with statuscode: \d+$|(?:Get "[^"]*": )?(?:dial tcp \S+ [a-z/: ]+|context deadline exceeded(?: \(Client[\w. ]+\))?)$|(?:command timed out: )?(.+))`)},
	// noded and containerd report the command of a hook or an exec request like this, followed by its output.
	{[]string{"command ["}, regexp.MustCompile(`(?s)\bcommand (\[.*)`)},
	// At its debug and trace levels, containerd logs whole container configurations.
	{[]string{"envs:", "env:", `"env`, "args:", `"args`}, regexp.MustCompile(`(?s)(?:\b(?:Command|Args|Envs?):|"(?:args|envs?)\\*":)([\[(].*)`)},
}

func (p pattern) find(text, lowercase string) (spans []span) {
	if !slices.ContainsFunc(p.keywords, func(keyword string) bool { return strings.Contains(lowercase, keyword) }) {
		return nil
	}
	for _, match := range p.expression.FindAllStringSubmatchIndex(text, -1) {
		if notAnAssignment.MatchString(text[match[0]:match[1]]) {
			continue
		}
		for i := 2; i < len(match); i += 2 {
			if match[i] >= 0 {
				spans = append(spans, span{match[i], match[i+1]})
				break
			}
		}
	}
	return spans
}

func findPatterns(text string, lists ...[]pattern) (spans []span) {
	lowercase := strings.ToLower(text)
	for _, list := range lists {
		for _, p := range list {
			spans = append(spans, p.find(text, lowercase)...)
		}
	}
	return spans
}

func patternSpans(message string) []span {
	return slices.Concat(findPatterns(message, credentialPatterns, untrustedPatterns), bootstrapTokenSpans(message), randomBase64Spans(message))
}

// bootstrapTokenSpans finds Kubernetes bootstrap tokens: 6 and 16 lowercase letters or digits, with a dot between them.
func bootstrapTokenSpans(text string) []span {
	const idLength, length = 6, 23
	candidates := runs(text, length, func(c byte) bool { return isLower(c) || isDigit(c) || c == '.' })
	return slices.DeleteFunc(candidates, func(s span) bool {
		word := strings.TrimRight(text[s.start:s.end], ".")
		return len(word) != length || word[idLength] != '.' || strings.Count(word, ".") != 1 ||
			word[idLength+1] == '1' && count(word[idLength+1:], isHex) == 16 // An Event's name ends with a hexadecimal time.
	})
}

// randomBase64Spans finds keys in base64. Unlike names, paths and digests, they have many letters of both cases.
func randomBase64Spans(text string) []span {
	return slices.DeleteFunc(runs(text, 40, isBase64), func(s span) bool {
		word := text[s.start:s.end]
		return min(count(word, isUpper), count(word, isLower)) < len(word)/5 || count(word, isDigit) == 0
	})
}

var privateKeyHeader = regexp.MustCompile(`-----BEGIN [A-Z ]*PRIVATE KEY[A-Z ]*-----`)

// privateKeySpans finds the bodies of PEM private keys, which can span several log entries. If a key has no end, only
// the rest of its first line is returned, and randomBase64Spans finds the other lines.
func privateKeySpans(text string) (spans []span) {
	const maxKeyBytes = 16 << 10
	for _, header := range privateKeyHeader.FindAllStringIndex(text, -1) {
		start := header[1]
		body, _, ended := strings.Cut(text[start:min(len(text), start+maxKeyBytes)], "-----END ")
		if !ended {
			body, _, _ = strings.Cut(body, "\n")
		}
		spans = append(spans, span{start, start + len(body)})
	}
	return spans
}
