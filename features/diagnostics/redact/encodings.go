package redact

import (
	"encoding/base64"
	"encoding/hex"
	"html"
	"strconv"
	"strings"
)

var toStandardBase64 = strings.NewReplacer("-", "+", "_", "/")

// binaryEncodings are base64, in both alphabets, and hexadecimal. Their decoders drop an incomplete last byte.
var binaryEncodings = []struct {
	inAlphabet             func(byte) bool
	minLength, groupLength int
	decode                 func(string) string
}{
	{isBase64, minLength * 4 / 3, 4, func(text string) string {
		decoded, _ := base64.RawStdEncoding.DecodeString(toStandardBase64.Replace(text))
		return string(decoded)
	}},
	{isHex, minLength * 2, 2, func(text string) string {
		decoded, _ := hex.DecodeString(text)
		return string(decoded)
	}},
}

// escapeDecoders lists the kinds of escape sequence. Each decoder returns the value and the length of the
// sequence at the start of text, or a length of 0.
var escapeDecoders = []struct {
	introducer byte
	decode     func(text string) (string, int)
}{{'\\', decodeBackslash}, {'&', decodeEntity}, {'%', decodePercent}}

// unescape undoes one level of Go or JSON quoting, or else of HTML escaping, or else of URL encoding. Undoing several at
// once would alter a quoted value that contains "%41". If plain is shorter than text, offsets has the position in text
// of each byte of plain, and of its end.
func unescape(text string) (plain string, offsets []int) {
	for _, escape := range escapeDecoders {
		if strings.IndexByte(text, escape.introducer) < 0 {
			continue
		}
		out := make([]byte, 0, len(text))
		offsets = make([]int, 0, len(text)+1)
		for i := 0; i < len(text); {
			value, length := text[i:i+1], 1
			if text[i] == escape.introducer {
				if decoded, n := escape.decode(text[i:]); n > 0 {
					value, length = decoded, n
				}
			}
			for j := range len(value) {
				out, offsets = append(out, value[j]), append(offsets, i)
			}
			i += length
		}
		if len(out) < len(text) {
			return string(out), append(offsets, len(text))
		}
	}
	return text, nil
}

func decodeBackslash(text string) (string, int) {
	if strings.HasPrefix(text, `\/`) || strings.HasPrefix(text, `\'`) {
		return text[1:2], 2
	}
	value, multibyte, tail, err := strconv.UnquoteChar(text, '"')
	switch {
	case err != nil:
		return "", 0
	case multibyte:
		return string(value), len(text) - len(tail)
	}
	return string([]byte{byte(value)}), len(text) - len(tail)
}

func decodeEntity(text string) (string, int) {
	length := strings.IndexByte(text[:min(len(text), len("&#x10ffff;"))], ';') + 1
	if value := html.UnescapeString(text[:length]); len(value) == 1 {
		return value, length
	}
	return "", 0
}

func decodePercent(text string) (string, int) {
	if value, _ := hex.DecodeString(text[1:min(len(text), 3)]); len(value) == 1 {
		return string(value), 3
	}
	return "", 0
}
