package pki

import (
	"bytes"
	"encoding/asn1"
	"errors"
)

const maxASN1Depth = 32

// toDefiniteLengths rewrites the first ASN.1 value in ber without indefinite lengths (X.690, section 8.1.3.6), which
// PKCS #7 allows and encoding/asn1 rejects. A DER value stays the same, so signatures remain valid.
func toDefiniteLengths(ber []byte, depth int) (der, rest []byte, err error) {
	const constructed, indefiniteLength = 0x20, 0x80
	if depth > maxASN1Depth {
		return nil, nil, errors.New("the ASN.1 value is nested too deeply")
	}
	var value asn1.RawValue
	indefinite := len(ber) >= 2 && ber[0]&constructed != 0 && ber[1] == indefiniteLength
	if indefinite {
		value = asn1.RawValue{Class: int(ber[0] >> 6), Tag: int(ber[0] & 0x1f), IsCompound: true, Bytes: ber[2:]}
	} else if rest, err = asn1.Unmarshal(ber, &value); err != nil || !value.IsCompound {
		return value.FullBytes, rest, err
	}
	content, endOfContents := value.Bytes, []byte{0, 0}
	value.Bytes, value.FullBytes = nil, nil
	for indefinite || len(content) > 0 {
		if after, ended := bytes.CutPrefix(content, endOfContents); indefinite && ended {
			rest = after
			break
		}
		var child []byte
		if child, content, err = toDefiniteLengths(content, depth+1); err != nil {
			return nil, nil, err
		}
		value.Bytes = append(value.Bytes, child...)
	}
	der, err = asn1.Marshal(value)
	return der, rest, err
}
