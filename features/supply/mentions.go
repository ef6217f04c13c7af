package supply

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/tripod-cluster/tripod/features/supply/oci"
)

// An ObjectLister calls visit with a description and the decoded JSON of every object that the cluster stores. It fails
// unless it has visited all of them.
type ObjectLister func(ctx context.Context, visit func(description string, object map[string]any) error) error

// mentions are the images that stored objects name.
type mentions struct {
	// references has the images that an object names as a pod would.
	references Needs
	// possible also has those of which an object has only the digest, or the repository's last component and the tag in
	// separate places, as in the values of a Helm chart.
	possible Needs
}

// findMentions searches every stored object for the images among items. It reads nothing if there are none.
func (k *Replicator) findMentions(ctx context.Context, items []Item) (mentions, error) {
	found, search := mentions{references: Needs{}, possible: Needs{}}, newImageSearch(items)
	if len(search) == 0 || k.StoredObjects == nil {
		return found, nil
	}
	err := k.StoredObjects(ctx, func(description string, object map[string]any) error {
		var texts objectTexts
		if err := texts.addValue(object); err != nil {
			return fmt.Errorf("%s: %w", description, err)
		}
		names := search.imagesIn(texts.all)
		if len(names) == 0 {
			return nil
		}
		for _, name := range names {
			found.possible[name] = description
		}
		for _, text := range texts.all {
			for _, word := range ImageReferences(text) {
				found.references.Image(strings.TrimRight(word, ".:"), description)
			}
		}
		return nil
	})
	if err != nil {
		return mentions{}, fmt.Errorf("search the stored objects for images: %w", err)
	}
	maps.Copy(found.possible, found.references)
	return found, nil
}

// imageSearch maps each word that matters to the images that it may stand for. A tag alone stands for none.
type imageSearch map[string][]searchedImage

type searchedImage struct {
	name string
	// hasTag is true if an object must have the word tag as well.
	hasTag bool
	tag    string
}

func newImageSearch(items []Item) imageSearch {
	search := imageSearch{}
	for _, i := range items {
		if i.IsPackage() {
			continue
		}
		if tag := oci.Tag(i.Name); tag != "" {
			word := normalizeWord(path.Base(oci.Repository(i.Name)))
			search[word] = append(search[word], searchedImage{name: i.Name, hasTag: true, tag: normalizeWord(tag)})
			if search[normalizeWord(tag)] == nil {
				search[normalizeWord(tag)] = []searchedImage{}
			}
		}
		search[i.Root.Encoded()] = append(search[i.Root.Encoded()], searchedImage{name: i.Name})
		for d := range i.Blobs { // such as the manifest of one platform
			search[d.Encoded()] = append(search[d.Encoded()], searchedImage{name: i.Name})
		}
	}
	return search
}

// normalizeWord drops case, the end of a sentence, the hyphen of ${IMAGE:-name}, and the v of a version.
func normalizeWord(word string) string {
	return strings.TrimPrefix(strings.Trim(strings.ToLower(word), ".-"), "v")
}

func isAlphanumeric(r rune) bool {
	return 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9'
}

// imagesIn returns the images that the texts of one object may name.
func (s imageSearch) imagesIn(texts []string) (names []string) {
	words := map[string]bool{}
	for _, text := range texts {
		for word := range strings.FieldsFuncSeq(text, func(r rune) bool { return !isAlphanumeric(r) && r != '.' && r != '_' && r != '-' }) {
			if word = normalizeWord(word); s[word] != nil {
				words[word] = true
			}
		}
	}
	for word := range words {
		for _, image := range s[word] {
			if !image.hasTag || words[image.tag] {
				names = append(names, image.name)
			}
		}
	}
	return names
}

// Anyone who may write a Secret can make one that expands without end.
const (
	maxExpandedBytes = 64 << 20
	maxEncodings     = 8
)

// minEncodedLength is the length of the shortest base64 that is looked for inside a text.
const minEncodedLength = 8

var errExpandsTooFar = errors.New("its encoded content is too large or too deeply nested: delete or shrink the object")

// objectTexts collects the strings and numbers of one object, and whatever the strings contain in base64 or gzip.
type objectTexts struct {
	all           []string
	expandedBytes int
}

func (t *objectTexts) addValue(value any) error {
	switch v := value.(type) {
	case string:
		return t.addText(v, 0)
	case int64: // A tag without quotes is a number.
		t.all = append(t.all, strconv.FormatInt(v, 10))
	case float64:
		t.all = append(t.all, strconv.FormatFloat(v, 'f', -1, 64))
	case []any:
		for _, item := range v {
			if err := t.addValue(item); err != nil {
				return err
			}
		}
	case map[string]any:
		for key, field := range v {
			t.all = append(t.all, key)
			if err := t.addValue(field); err != nil {
				return err
			}
		}
	}
	return nil
}

// escapes undoes what JSON does to the characters around and in an image reference.
var escapes = strings.NewReplacer(`\n`, "\n", `\r`, "\n", `\t`, " ", `\/`, "/", `\u003c`, "<", `\u003e`, ">", `\u0026`, "&", `\u003d`, "=")

func (t *objectTexts) addText(text string, encodings int) error {
	if encodings > maxEncodings {
		return errExpandsTooFar
	}
	if strings.Contains(text, `\`) {
		text = escapes.Replace(text)
	}
	t.all = append(t.all, text)
	if decoded, err := base64.StdEncoding.DecodeString(text); err == nil && text != "" { // It may have several lines, and be binary.
		return t.addDecoded(decoded, encodings+1)
	}
	for run := range strings.FieldsFuncSeq(text, func(r rune) bool { return !isAlphanumeric(r) && r != '+' && r != '/' }) {
		if len(run) < minEncodedLength {
			continue
		}
		// Many ordinary words are valid base64 too, but they decode to noise.
		if decoded, err := base64.RawStdEncoding.DecodeString(run); err == nil && (isGzip(decoded) || utf8.Valid(decoded)) {
			if err := t.addDecoded(decoded, encodings+1); err != nil {
				return err
			}
		}
	}
	return nil
}

func isGzip(data []byte) bool { return bytes.HasPrefix(data, []byte{0x1f, 0x8b, 8}) }

func (t *objectTexts) addDecoded(data []byte, encodings int) error {
	if isGzip(data) {
		if z, err := gzip.NewReader(bytes.NewReader(data)); err == nil {
			// The readable part of a damaged stream is all that anyone can get from it.
			data, _ = io.ReadAll(io.LimitReader(z, int64(maxExpandedBytes-t.expandedBytes)+1))
		}
	}
	if t.expandedBytes += len(data); t.expandedBytes > maxExpandedBytes {
		return errExpandsTooFar
	}
	return t.addText(string(data), encodings)
}
