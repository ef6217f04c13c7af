package pki

import (
	"crypto/x509/pkix"
	"fmt"
	"slices"
	"strings"
)

// attributeNames has the attributes that are common in site CAs, and that pkix.Name prints in hexadecimal.
var attributeNames = map[string]string{"0.9.2342.19200300.100.1.25": "DC", "1.2.840.113549.1.9.1": "emailAddress"}

// FormatName returns the subject or issuer of a parsed certificate as text, such as "CN=Issuing,DC=example,DC=com".
func FormatName(name pkix.Name) string {
	var parts []string
	for _, attribute := range slices.Backward(name.Names) {
		text := pkix.RDNSequence{{attribute}}.String()
		if known, ok := attributeNames[attribute.Type.String()]; ok {
			text = fmt.Sprintf("%s=%v", known, attribute.Value)
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, ",")
}
