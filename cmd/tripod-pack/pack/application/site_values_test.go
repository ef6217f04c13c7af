package application

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"

	"golang.org/x/crypto/bcrypt"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"pgregory.net/rapid"

	pt "github.com/tripod-cluster/tripod/cmd/tripod-pack/pack/packtest"
	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/features/supply/bundle/generatedvalues"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// siteObjects are objects by name.
type siteObjects map[string]object

// text returns a value of a Secret or a ConfigMap.
func (s siteObjects) text(name, key string) string {
	text, _, _ := unstructured.NestedString(s[name].Object, "data", key)
	if s[name].GetKind() != "Secret" {
		return text
	}
	decoded, _ := base64.StdEncoding.DecodeString(text)
	return string(decoded)
}

// applyAtSite does to a package what the leader does. With inferCalls, the package is treated as one of 0.2.0.
func applyAtSite(t *testing.T, chart applications.Chart, live siteObjects, inferCalls bool) (applied siteObjects, shared []string) {
	t.Helper()
	rendering := applications.ForUpgrade
	if live == nil {
		rendering = applications.ForInstall
	}
	manifests, values := renderingOf(chart, rendering)
	var targets []generatedvalues.Target
	for name, o := range manifests {
		targets = append(targets, generatedvalues.Target{Manifest: o, Live: live[name]})
	}
	substitution, err := generatedvalues.Resolve(values, targets, false)
	pt.Must(t, err)
	calls := chart.Calls[rendering]
	if inferCalls {
		calls = generatedvalues.InferCalls(values, slices.Collect(maps.Values(manifests)))
	}
	_, err = substitution.Draw(calls, nil)
	pt.Must(t, err)
	applied = siteObjects{}
	for name, o := range manifests {
		applied[name], err = substitution.Apply(o)
		pt.Must(t, err)
		shared = append(shared, substitution.SharedFields(o)...)
	}
	return applied, shared
}

// passwordSources are the ways in which charts make a password. inferable ones are also replaced in a package of 0.2.0.
var passwordSources = []struct {
	template  string
	inferable bool
}{
	{`randAlphaNum 24`, true},
	{`randAlphaNum 24 | b64enc`, true},
	{`uuidv4`, true},
	{`randBytes 25`, true},
	{`randAlpha 16 | lower`, true},
	{`randNumeric 12`, false},
	{`randAscii 20`, false},
	{`uuidv4 | replace "-" ""`, false},
	{`randAlphaNum 10 | sha256sum | trunc 20`, false},
	{`printf "pw-%s" (randAlphaNum 12)`, false},
	{`derivePassword 1 "long" (randAlphaNum 12) "app" "shop"`, false},
	// Single characters guarantee each kind, as in Bitnami's library chart.
	{`printf "%s%s" (list (randAlpha 1 | lower) (randNumeric 1) | join "_") (regexReplaceAllLiteral "\\W" (randAscii 20) "@" | substr 3 20) | shuffle`, false},
}

// passwordUses compute a Secret's value from the password $p, and check it.
var passwordUses = []struct {
	template  string
	inferable bool
	matches   func(password, text string) bool
}{
	{`$p | b64enc`, true, func(p, text string) bool { return text == base64.StdEncoding.EncodeToString([]byte(p)) }},
	{`printf "app:%s" $p | b64enc`, true, func(p, text string) bool { return text == base64.StdEncoding.EncodeToString([]byte("app:"+p)) }},
	{`printf "user = app\npassword = %s\n" $p`, true, func(p, text string) bool { return text == "user = app\npassword = "+p+"\n" }},
	{`printf "db://app:%s@db" (urlquery $p)`, false, func(p, text string) bool { return text == "db://app:"+url.QueryEscape(p)+"@db" }},
	{`printf "salt%s" $p | sha256sum`, false, func(p, text string) bool { return text == fmt.Sprintf("%x", sha256.Sum256([]byte("salt"+p))) }},
	{`printf "{\"password\": %s}" (quote $p)`, true, func(p, text string) bool {
		var config struct{ Password string }
		return json.Unmarshal([]byte(text), &config) == nil && config.Password == p
	}},
	{`htpasswd "app" $p`, false, func(p, text string) bool {
		return bcrypt.CompareHashAndPassword([]byte(strings.TrimPrefix(text, "app:")), []byte(p)) == nil
	}},
}

func secretOf(name, expression string) string {
	return manifest("Secret", name, `data: {v: "{{ `+expression+` | b64enc }}"}`)
}

func TestProperty_EachSiteHasItsOwnPasswordAndKeepsIt(t *testing.T) {
	property.Check(t, 30, func(r *rapid.T) {
		// By chance, a password can look like a digest. A package of 0.2.0 is then refused, although its source is inferable.
		cryptotest.SetGlobalRandom(t, rapid.Uint64().Draw(r, "seed of the passwords"))
		source := rapid.SampledFrom(passwordSources).Draw(r, "source")
		use, addedUse := rapid.SampledFrom(passwordUses).Draw(r, "use"), rapid.SampledFrom(passwordUses).Draw(r, "use in version 2")
		template := "{{ $p := " + source.template + " }}\n" + secretOf("password", "$p") + secretOf("use", use.template)
		first := chartInPackage(t, template)
		packed, _ := renderingOf(first, applications.ForInstall)
		passwords := map[string]bool{siteObjects(packed).text("password", "v"): true}
		wantOwn := func(what string, site siteObjects) string {
			password := site.text("password", "v")
			if passwords[password] || !use.matches(password, site.text("use", "v")) {
				r.Fatalf("%s: got the password %q and %q, want a new one and its use; the others are %v", what, password, site.text("use", "v"), passwords)
			}
			passwords[password] = true
			return password
		}
		other, _ := applyAtSite(t, first, nil, false)
		wantOwn("another site", other)
		site, _ := applyAtSite(t, first, nil, false)
		wantOwn("this site", site)

		if old, shared := applyAtSite(t, first, nil, true); len(shared) == 0 {
			wantOwn("a package of 0.2.0", old)
		} else if source.inferable && use.inferable {
			r.Errorf("got %q refused in a package of 0.2.0, want them replaced", shared)
		}

		second := chartInPackage(t, template+secretOf("added", addedUse.template))
		for what, live := range map[string]siteObjects{"drawn": site, "installed by 0.2.0": packed} {
			password := live.text("password", "v")
			upgraded, _ := applyAtSite(t, second, live, false)
			if got := upgraded.text("password", "v"); got != password || !use.matches(password, upgraded.text("use", "v")) || !addedUse.matches(password, upgraded.text("added", "v")) {
				r.Errorf("%s: got %q, %q and %q after an upgrade, want the password %q", what, got, upgraded.text("use", "v"), upgraded.text("added", "v"), password)
			}
		}
	})
}

// A third of these passwords have no character that a URL must escape.
func TestChart_OnlyTheURLHasTheEscapedPassword(t *testing.T) {
	cryptotest.SetGlobalRandom(t, 1)
	for range 8 {
		chart := chartInPackage(t, "{{ $p := randBytes 24 }}\n"+secretOf("password", "$p")+secretOf("url", `printf "db://app:%s@db" (urlquery $p)`))
		for range 8 {
			site, _ := applyAtSite(t, chart, nil, false)
			if got, want := site.text("url", "v"), "db://app:"+url.QueryEscape(site.text("password", "v"))+"@db"; got != want {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
	}
}

func TestChart_EachSiteHasItsOwnCertificates(t *testing.T) {
	for _, lookup := range []string{"", `{{ $_ := lookup "v1" "Secret" "default" "tls" }}`} {
		chart := chartInPackage(t, lookup+`{{ $ca := genCAWithKey "ca" 1 (genPrivateKey "ecdsa") }}{{ $c := genSignedCert "web" nil (list "web.shop") 1 $ca }}`+"\n"+
			manifest("Secret", "tls", `data: {crt: "{{ b64enc $c.Cert }}", key: "{{ b64enc $c.Key }}"}`)+
			manifest("ConfigMap", "config", "data:\n  yaml: |\n    ca: |{{ nindent 6 $ca.Cert }}")+
			manifest("Webhook", "hook", `data: {caBundle: "{{ b64enc $ca.Cert }}"}`))
		packed, _ := renderingOf(chart, applications.ForInstall)
		first, _ := applyAtSite(t, chart, nil, false)
		second, _ := applyAtSite(t, chart, nil, false)
		upgraded, _ := applyAtSite(t, chart, first, false)
		keys := map[string]bool{}
		for _, site := range []siteObjects{packed, first, second, upgraded} {
			keys[site.text("tls", "key")] = true
			pair, err := tls.X509KeyPair([]byte(site.text("tls", "crt")), []byte(site.text("tls", "key")))
			pt.Must(t, err)
			bundle, err := base64.StdEncoding.DecodeString(site.text("hook", "caBundle"))
			pt.Must(t, err)
			for _, ca := range []string{string(bundle), strings.ReplaceAll(site.text("config", "yaml"), "\n  ", "\n")} {
				roots := x509.NewCertPool()
				roots.AppendCertsFromPEM([]byte(ca))
				_, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: "web.shop"})
				pt.Must(t, err)
			}
		}
		if want := map[bool]int{true: 4, false: 3}[lookup == ""]; len(keys) != want {
			t.Errorf("with the lookup %q: got %d different keys, want %d", lookup, len(keys), want)
		}
	}
}

func TestChart_ValueThatASiteCannotGenerateIsRefused(t *testing.T) {
	for _, expression := range []string{
		`randInt 100000000 999999999 | toString`,
		`uuidv4 | splitList "-" | last`,
		`randAlpha 20 | swapcase`,
		`list (randAlpha 3) (randAlpha 3) (randAlpha 3) | join ""`,
	} {
		for _, name := range []string{"db", `"db-{{ randAlpha 5 | lower }}"`} {
			_, err := tryBuildPackage(t, Recipe{Source: chartWithTemplate(t, secretOf(name, expression))})
			pt.Refused(t, err, "Secret db", "data.v", "all sites would share")
		}
	}
}

func TestChart_RandomNamesAndSchedulesAreNoSecrets(t *testing.T) {
	chart := chartInPackage(t, `{{ $name := printf "db-%s" (randAlpha 8 | lower) }}`+"\n"+secretOf(`"{{ $name }}"`, "randAlphaNum 20")+
		manifest("ConfigMap", "job", `data: {secret: "{{ $name }}", schedule: "{{ randInt 0 60 }} {{ randInt 0 24 }} * * *"}`))
	packed, _ := renderingOf(chart, applications.ForInstall)
	site, _ := applyAtSite(t, chart, nil, false)
	name := site.text("job", "secret")
	if site[name] == nil || site[name].GetName() != name || site.text(name, "v") == siteObjects(packed).text(name, "v") {
		t.Errorf("got %v, want the Secret %s with the site's own password", site, name)
	}
}
