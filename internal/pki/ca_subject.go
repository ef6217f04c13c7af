package pki

import (
	"cmp"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"strconv"
	"strings"
	"unicode"
)

var (
	oidCommonName      = asn1.ObjectIdentifier{2, 5, 4, 3}
	oidDomainComponent = asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 25}
)

// encodeSubject converts a subject in OpenSSL's form to DER, and appends the generation to its common name.
func encodeSubject(text string, generation int) ([]byte, error) {
	var name pkix.Name
	var domain pkix.RDNSequence
	lists := map[string]*[]string{"C": &name.Country, "ST": &name.Province, "L": &name.Locality, "O": &name.Organization, "OU": &name.OrganizationalUnit}
	for part := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == '/' }) {
		attribute, value, _ := strings.Cut(part, "=")
		attribute, value = strings.ToUpper(strings.TrimSpace(attribute)), strings.TrimSpace(value)
		switch valid := value != "" && !strings.Contains(value, "="); {
		case valid && lists[attribute] != nil:
			*lists[attribute] = append(*lists[attribute], value)
		case valid && attribute == "CN" && name.CommonName == "":
			name.CommonName = value
		case valid && attribute == "DC" && !strings.ContainsFunc(value, func(r rune) bool { return r > unicode.MaxASCII }):
			domain = append(domain, pkix.RelativeDistinguishedNameSET{{Type: oidDomainComponent, Value: asn1.RawValue{Tag: asn1.TagIA5String, Bytes: []byte(value)}}})
		default:
			return nil, fmt.Errorf("the subject has the invalid part %q: use the form /O=Example/CN=Name, with the attributes DC (in ASCII), C, ST, L, O, OU and one CN", part)
		}
	}
	name.CommonName = cmp.Or(name.CommonName, "tripod-ca") + "-" + strconv.Itoa(generation)
	return asn1.Marshal(append(domain, name.ToRDNSequence()...))
}

// rawAttributeSET is a relative distinguished name that keeps the string types of its values. The suffix makes
// encoding/asn1 treat it as a SET.
type rawAttributeSET []struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// nextSubject returns the subject of the given generation's CA in DER, with only the generation increased.
func nextSubject(ca *x509.Certificate, generation int) ([]byte, error) {
	var subject []rawAttributeSET
	if _, err := asn1.Unmarshal(ca.RawSubject, &subject); err != nil {
		return nil, fmt.Errorf("parse the subject of the cluster CA: %w", err)
	}
	commonName := new(asn1.RawValue)
	for _, attributes := range subject {
		for i := range attributes {
			if attributes[i].Type.Equal(oidCommonName) { // As in pkix.Name, the last one counts.
				commonName = &attributes[i].Value
			}
		}
	}
	var err error
	if commonName.FullBytes, err = asn1.Marshal(strings.TrimSuffix(ca.Subject.CommonName, strconv.Itoa(generation)) + strconv.Itoa(generation+1)); err != nil {
		return nil, err
	}
	return asn1.Marshal(subject)
}
