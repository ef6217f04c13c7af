package generatedvalues

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// minEmbeddedLength is the length from which a value does not occur in other text by chance.
const minEmbeddedLength = 8

const (
	pemPattern    = `-----BEGIN [A-Z ]+-----[^-]+-----END [A-Z ]+-----`
	bcryptPattern = `\$2[aby]\$\d\d\$[./A-Za-z0-9]{53}`
	// wordPattern matches a whole alphanumeric string, UUID, base64 string, bcrypt hash or PEM block.
	wordPattern = pemPattern + `|` + bcryptPattern + `|[\w+/-]+=*`
)

var (
	pemBlocks = regexp.MustCompile(pemPattern)
	words     = regexp.MustCompile(wordPattern)
	lines     = regexp.MustCompile(`(?:` + pemPattern + `|.)+`)
)

// Values are the strings that a chart generated when it was rendered. They need not be valid UTF-8.
type Values []string

// in returns the values that a text contains.
func (v Values) in(text string) (found Values) {
	if slices.Contains(v, text) {
		return Values{text}
	}
	for _, value := range v {
		if len(value) >= minEmbeddedLength && strings.Contains(text, value) && !slices.Contains(found, value) {
			found = append(found, value)
		}
	}
	return found
}

// Fields returns the paths of an object's fields that contain any of the values.
func (v Values) Fields(o *unstructured.Unstructured) []string {
	if len(v) == 0 {
		return nil
	}
	fields := fieldsOf(o)
	return slices.DeleteFunc(sortedKeys(fields), func(name string) bool { return len(v.in(fields[name].text)) == 0 })
}

// Detect returns the generated values of a rendering. again is a second rendering with the same input.
func Detect(rendering, again []*unstructured.Unstructured) Values {
	return compareRenderings(rendering, again, func(*object, difference) bool { return true })
}

// Infer returns the generated values of a package that does not list them. Its two renderings may also differ on
// purpose, so only differences that look random count.
func Infer(install, upgrade []*unstructured.Unstructured) Values {
	return append(compareRenderings(install, upgrade, looksRandom), compareRenderings(upgrade, install, looksRandom)...)
}

// difference is a part of a text, and what another rendering has in its place.
type difference struct{ own, other string }

func looksRandom(o *object, d difference) bool {
	if pemBlocks.MatchString(d.own) && pemBlocks.MatchString(d.other) {
		return true
	}
	if len(d.own) != len(d.other) || len(d.own) < minEmbeddedLength || !isSecret(o) && len(d.own) < 2*minEmbeddedLength {
		return false
	}
	unequal := 0
	for i := range len(d.own) {
		if d.own[i] != d.other[i] {
			unequal++
		}
	}
	return 2*unequal > len(d.own)
}

func compareRenderings(rendering, again []*object, accept func(*object, difference) bool) (values Values) {
	counterparts := map[string][]*object{} // A hook and an ordinary object may have the same name.
	for _, o := range again {
		counterparts[keyOf(o)] = append(counterparts[keyOf(o)], o)
	}
	var randomNames []string
	for _, o := range rendering {
		key := keyOf(o)
		if len(counterparts[key]) == 0 {
			if len(o.GetName()) >= minEmbeddedLength {
				randomNames = append(randomNames, o.GetName())
			}
			continue
		}
		others := fieldsOf(counterparts[key][0])
		counterparts[key] = counterparts[key][1:]
		for name, f := range fieldsOf(o) {
			for _, d := range textDifferences(f.text, others[name].text) {
				// A list may have the keys of a map in a random order.
				isMoved := f.inline && slices.ContainsFunc(sortedKeys(others), func(name string) bool { return others[name].text == f.text })
				if !isMoved && accept(o, d) {
					values = append(values, d.own)
				}
			}
		}
	}
	slices.Sort(values)
	// An object with a random name is replaced by each package, so references to it must change too.
	return slices.DeleteFunc(slices.Compact(values), func(value string) bool {
		return slices.ContainsFunc(randomNames, func(name string) bool { return strings.Contains(value, name) })
	})
}

// textDifferences returns the smallest parts that cover the differences: words, the rest of a line, or the whole text.
func textDifferences(own, other string) (found []difference) {
	if own == other || own == "" || other == "" {
		return nil
	}
	whole := []difference{{own, other}}
	if !utf8.ValidString(own) {
		return whole
	}
	ownLines, otherLines := lines.FindAllString(own, -1), lines.FindAllString(other, -1)
	if len(ownLines) != len(otherLines) {
		return whole
	}
	// Some template functions return the keys of a map in a random order.
	sortedWords := func(text string) []string { return slices.Sorted(slices.Values(words.FindAllString(text, -1))) }
	if all := sortedWords(own); len(all) > 1 && slices.Equal(all, sortedWords(other)) {
		return nil
	}
	if items, otherItems := strings.Split(own, itemEnd), strings.Split(other, itemEnd); len(items) > 1 && len(items) == len(otherItems) {
		for i, item := range items {
			found = append(found, textDifferences(item, otherItems[i])...)
		}
		return found
	}
	for i, line := range ownLines {
		found = append(found, lineDifferences(line, otherLines[i])...)
	}
	if slices.ContainsFunc(found, difference.isShort) {
		return whole
	}
	return found
}

func (d difference) isShort() bool { return len(d.own) < minEmbeddedLength }

func lineDifferences(own, other string) (found []difference) {
	if slices.Equal(words.Split(own, -1), words.Split(other, -1)) {
		otherWords := words.FindAllString(other, -1)
		for i, word := range words.FindAllString(own, -1) {
			if word != otherWords[i] {
				found = append(found, difference{word, otherWords[i]})
			}
		}
		if !slices.ContainsFunc(found, difference.isShort) {
			return found
		}
	}
	start := 0
	for i := 0; i < min(len(own), len(other)) && own[i] == other[i]; i++ {
		if i > 1 && strings.IndexByte(" :=", own[i]) >= 0 && len(own)-i > minEmbeddedLength {
			start = i + 1
		}
	}
	return []difference{{own[start:], other[start:]}}
}
