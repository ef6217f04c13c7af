package redact

import (
	"encoding/base64"
	"errors"
	"hash/maphash"
	"net/netip"
	"regexp"
	"strings"
)

// Add makes a secret value known, together with the credentials and the password-like words inside it. Each line is
// matched on its own. Lines of fewer than 6 bytes are ignored, because they occur in any text.
func (r *Redactor) Add(value string) {
	for line := range strings.Lines(value) {
		// A fragment of a timestamp would match the time of every log entry in the same minute.
		for _, part := range timestamp.Split(line, -1) {
			r.known.add(strings.TrimSpace(part))
		}
		if match := pgpassLine.FindStringSubmatch(strings.TrimSpace(line)); match != nil {
			r.known.add(pgpassEscapes.Replace(match[1]))
		}
	}
	r.AddEmbedded(value)
	for _, s := range runs(value, 8, func(c byte) bool { return c > ' ' && strings.IndexByte(`"'=:,;@/\()[]{}<>`, c) < 0 }) {
		if word := value[s.start:s.end]; count(word, isLetter) >= 3 && count(word, isDigit) > 0 {
			r.known.add(word)
		}
	}
}

// AddEmbedded makes the credentials known that the patterns find in a text, such as a configuration file.
func (r *Redactor) AddEmbedded(text string) {
	for line := range strings.Lines(text) {
		for _, s := range findPatterns(line, credentialPatterns) {
			// After a name such as "auth" or "secret", an ordinary word is usually a mode or a reference.
			isPassword := strings.HasPrefix(line[s.end:], "@") || passwordContext.MatchString(line[max(0, s.start-16):s.start])
			if value := line[s.start:s.end]; isPassword || !isOrdinary(value) {
				r.known.add(value)
				r.addBasicAuthPassword(value)
			}
		}
	}
}

// addBasicAuthPassword adds the password if a credential is USER:PASSWORD in base64, as in a pull Secret.
func (r *Redactor) addBasicAuthPassword(credential string) {
	decoded, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(strings.TrimPrefix(credential, "Basic "), "="))
	if _, password, found := strings.Cut(string(decoded), ":"); err == nil && found {
		r.known.add(strings.TrimSpace(password))
	}
}

// AddSetting is like Add for a value that may or may not be secret, such as that of an environment variable. Unless the
// name marks it as a credential, it ignores an ordinary value such as "warning", whose removal would ruin a log.
func (r *Redactor) AddSetting(name, value string) {
	if len(value) >= minLength && r.isNewSetting(name, value) && (!isOrdinary(value) || sensitiveName.MatchString(name)) {
		r.Add(value)
	}
}

// isNewSetting reports whether a setting is seen for the first time. All replicas of a workload have the same settings,
// and running the patterns on each of them would take minutes in a large cluster.
func (r *Redactor) isNewSetting(name, value string) bool {
	const maxSettings = 1 << 20
	hash := maphash.Comparable(r.known.seed, [2]string{name, value})
	_, seen := r.settings[hash]
	if len(r.settings) < maxSettings {
		r.settings[hash] = struct{}{}
	}
	return !seen
}

// AddArguments calls AddSetting for the arguments of a command, with the flags as their names.
func (r *Redactor) AddArguments(arguments []string) {
	flag := ""
	for _, argument := range arguments {
		if len(argument) > 2 && argument[0] == '-' && argument[1] != '-' && !strings.Contains(argument, "=") {
			r.AddSetting(argument[:2], argument[2:]) // The value may be attached, as in `mysql -pVALUE`.
		}
		if name, value, _ := strings.Cut(argument, "="); flagName.MatchString(name) {
			r.AddSetting(name, value)
			flag = argument
			continue
		}
		r.AddSetting(flag, argument)
		flag = ""
	}
}

// Allow marks the name of an object or an image as public. A known value is kept if it equals such a name, or where it
// is a part of one. Otherwise a Secret with a database's host name would remove that name everywhere.
func (r *Redactor) Allow(name string) {
	if len(name) >= minLength {
		r.known.public[name] = true
	}
}

// Err returns an error if some values were not added, because the limit of about 64 MiB was reached.
func (r *Redactor) Err() error {
	if len(r.known.fragments) >= maxFragments {
		return errors.New("there are more than 64 MiB of secret values to search for")
	}
	return nil
}

var (
	sensitiveName = regexp.MustCompile(`(?i)(?:` + credentialName + `|pass|key|pin|^-[ap])$`)
	timestamp     = regexp.MustCompile(`\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:?\d\d)?`)
	flagName      = regexp.MustCompile(`^(?:-[a-zA-Z]|--?[a-z][a-z._-]*)$`)
	// passwordContext matches the text before a value that is secret even if it is an ordinary word.
	passwordContext = regexp.MustCompile(`(?i)pass|masterauth| by '`)
	// pgpassLine matches HOST:PORT:DATABASE:USER:PASSWORD.
	pgpassLine    = regexp.MustCompile(`^[^\s:]+:(?:\d+|\*):[^\s:]+:[^\s:]+:(.+)`)
	pgpassEscapes = strings.NewReplacer(`\:`, ":", `\\`, `\`)
	// ordinaryValue matches a short word, a short number with an optional unit, a date or time, and a simple path.
	ordinaryValue = regexp.MustCompile(`^(?:[A-Za-z][a-z]{0,9}|[A-Z]{1,10}|[\d.]{1,7}[A-Za-z]{0,2}|\d{4}-\d\d-\d\d[\dTZ:.+ -]*|(?:unix://)?/[a-z/._-]+)$`)
)

func isOrdinary(value string) bool {
	_, addressErr := netip.ParseAddr(value)
	_, portErr := netip.ParseAddrPort(value)
	_, prefixErr := netip.ParsePrefix(value)
	return addressErr == nil || portErr == nil || prefixErr == nil || ordinaryValue.MatchString(value)
}
