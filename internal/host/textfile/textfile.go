// Package textfile undoes what editors, shells and clipboards do to text, so that a parser sees a clean file.
package textfile

import (
	"bytes"
	"encoding/pem"
	"errors"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Normalize returns the text as UTF-8 with LF line endings. It recognizes UTF-16 by its byte order mark, and removes
// such marks from the start of every line, where the concatenation of files leaves them.
func Normalize(file []byte) []byte {
	// A file of odd length is not UTF-16. It stays as it is, so that its parser rejects it.
	if decoded, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), file); err == nil && len(file)%2 == 0 {
		file = decoded
	}
	text := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(file))
	return []byte(strings.ReplaceAll(strings.TrimPrefix(text, "\ufeff"), "\n\ufeff", "\n"))
}

// NormalizeArmor is like Normalize for PEM and OpenPGP armor. It also removes indentation and non-breaking spaces, and
// separates blocks that were concatenated without a newline.
func NormalizeArmor(file []byte) []byte {
	text := strings.NewReplacer("\u00a0", " ", "\ufeff", "").Replace(string(Normalize(file)))
	var clean []byte
	for line := range strings.Lines(strings.ReplaceAll(text, "-----BEGIN ", "\n-----BEGIN ")) {
		clean = append(append(clean, strings.TrimSpace(line)...), '\n')
	}
	return clean
}

// PEMBlocks returns all blocks of a file. Unlike pem.Decode, it does not skip a damaged block.
func PEMBlocks(file []byte) ([]*pem.Block, error) {
	text := NormalizeArmor(file)
	var blocks []*pem.Block
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		blocks = append(blocks, block)
	}
	if len(blocks) < max(bytes.Count(text, []byte("-----BEGIN")), bytes.Count(text, []byte("-----END "))) {
		return nil, errors.New("a PEM block is truncated or damaged: copy the file again")
	}
	return blocks, nil
}
