package generatedvalues

import (
	"regexp"
	"slices"
	"strings"
)

// maxContextWords limits the words before a value that identify its place.
const maxContextWords = 16

// locate returns what another version of a text has in the place of one of the text's values. The place is identified by
// the fewest preceding words that are unambiguous in both versions.
func (v Values) locate(value, text, other string) (string, bool) {
	before, after, _ := strings.Cut(text, value)
	if strings.TrimSpace(before+after) == "" {
		return strings.TrimSuffix(strings.TrimPrefix(other, before), after), true
	}
	after, _, _ = strings.Cut(after, "\n")
	ends := []string{`(` + pemPattern + `|.+?)` + v.pattern(after) + `(?m:$)`}
	if after != "" { // The rest of the line may have changed. A value of the same form is still certain to be complete.
		ends = append(ends, `(`+wordPattern+`)`+regexp.QuoteMeta(after[:1]))
	}
	// In a list, another item may have taken the place.
	anyLength := !strings.HasSuffix(text, itemEnd) || pemBlocks.MatchString(value)
	var starts []string
	for _, word := range slices.Backward(words.FindAllStringIndex(before, -1)) {
		if starts = append(starts, `(?:\A|[^\w+/-])`+v.pattern(before[word[0]:])); len(starts) == maxContextWords {
			break
		}
	}
	if len(starts) == 0 || strings.Count(text, "\n") == strings.Count(other, "\n") { // A new line may have become the first.
		starts = append(starts, `\A`+v.pattern(before))
	}
	for _, start := range starts {
		for i, end := range ends {
			place, err := regexp.Compile(start + end)
			if err != nil || soleMatch(place, text) != value { // It does not compile for text that is not UTF-8.
				continue
			}
			if found := soleMatch(place, other); found != "" && (i == 0 && anyLength || len(found) == len(value)) {
				return found, true
			}
		}
	}
	return "", false
}

// pattern returns a regular expression for the text with anything in the place of its values.
func (v Values) pattern(text string) string {
	pattern := regexp.QuoteMeta(text)
	for _, value := range v.in(text) {
		pattern = strings.ReplaceAll(pattern, regexp.QuoteMeta(value), `(?:`+pemPattern+`|.+?)`)
	}
	return pattern
}

// soleMatch returns the submatch on which all matches agree, or "".
func soleMatch(place *regexp.Regexp, text string) (found string) {
	for _, match := range place.FindAllStringSubmatch(text, -1) {
		if found != "" && found != match[1] {
			return ""
		}
		found = match[1]
	}
	return found
}
