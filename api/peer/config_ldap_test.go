package peer

import (
	"strings"
	"testing"
)

func TestLDAP_ErrorsNameTheKeyAndNoPassword(t *testing.T) {
	const urls, bases = `urls: ["ldaps://ldap.example.com"], `, `userBase: "dc=example", groupBase: "dc=example", `
	for _, c := range []struct{ fields, want string }{
		{"", ""},
		{"urls: []", ""},
		{urls + bases, ""},
		{urls + bases + `bindDN: tripod@example.com, bindPasswordFile: /p, groupFilter: "(member:1.2.840.113556.1.4.1941:={dn})"`, ""},
		{bases, "ldap.urls"},
		{bases + `urls: ["ldap.example.com"]`, "ldap.urls"},
		{bases + `urls: ["ldapi:///"]`, "ldap.urls"},
		{bases + `urls: ["ldaps://a:private@ldap.example.com"]`, "ldap.urls"},
		{urls + `groupBase: "dc=example"`, "ldap.userBase"},
		{urls + `userBase: "dc=example", groupBase: groups`, "ldap.groupBase"},
		{urls + bases + "bindDN: cn=a", "ldap.bindPasswordFile"},
		{urls + bases + "bindDN: cn=a, bindPasswordFile: private", "ldap.bindPasswordFile"},
		{urls + bases + "bindPasswordFile: /p", "ldap.bindDN"},
		{urls + bases + "caFile: ca.crt", "ldap.caFile"},
		{urls + bases + `userAttribute: "uid)(a"`, "ldap.userAttribute"},
		{urls + bases + "userFilter: objectClass=person", "ldap.userFilter"},
		{urls + bases + `userFilter: "(uid={name})"`, "ldap.userFilter"},
		{urls + bases + "groupFilter: (objectClass=group)", "ldap.groupFilter"},
		{urls + bases + "lifetime: 25h", "ldap.lifetime"},
	} {
		_, _, err := ParseConfigKeys("file", []byte("ldap: {"+c.fields+"}"))
		if (err == nil) != (c.want == "") || err != nil && (!strings.Contains(err.Error(), c.want+":") || strings.Contains(err.Error(), "private")) {
			t.Errorf("%s: got %v, want %q", c.fields, err, c.want)
		}
	}
}
