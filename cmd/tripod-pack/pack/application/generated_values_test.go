package application

import (
	"encoding/json"
	"reflect"
	"testing"

	pt "github.com/tripod-cluster/tripod/cmd/tripod-pack/pack/packtest"
	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/features/supply/bundle/generatedvalues"
)

// packedRendering returns the objects of one rendering by name, and the generated values of the package.
func packedRendering(t *testing.T, template string, rendering applications.Rendering) (objects map[string]object, values generatedvalues.Values) {
	t.Helper()
	return renderingOf(chartInPackage(t, template), rendering)
}

func chartInPackage(t *testing.T, template string) (chart applications.Chart) {
	t.Helper()
	documents, err := applications.Parse([]byte(build(t, Recipe{Source: chartWithTemplate(t, template)}).manifests(t)))
	pt.Must(t, err)
	spec, err := json.Marshal(documents[0].Object["spec"])
	pt.Must(t, err)
	pt.Must(t, json.Unmarshal(spec, &chart))
	return chart
}

func renderingOf(chart applications.Chart, rendering applications.Rendering) (objects map[string]object, values generatedvalues.Values) {
	objects = map[string]object{}
	for _, o := range chart.Objects {
		if o.Only == "" || o.Only == rendering {
			objects[o.Object.GetName()] = o.Object
		}
	}
	for _, value := range chart.Generated {
		values = append(values, string(value))
	}
	return objects, values
}

func TestChart_ListsTheValuesThatAnUpgradeKeeps(t *testing.T) {
	template := `{{ $p := randAlphaNum 20 }}{{ $ca := genCAWithKey "ca" 1 (genPrivateKey "ecdsa") }}{{ $c := genSignedCertWithKey "web" nil nil 1 $ca (genPrivateKey "ecdsa") }}` + "\n" +
		manifest("Secret", "password", `data: {p: "{{ b64enc $p }}", id: "{{ b64enc uuidv4 }}", bytes: "{{ randBytes 32 }}", key: "{{ genPrivateKey "ecdsa" | b64enc }}"}`) +
		manifest("ConfigMap", "url", `data: {url: "db://app:{{ $p }}@db"}`) +
		manifest("ConfigMap", "time", `data: {built: "{{ now }}"}`) +
		manifest("Restarter", "restart", `data: {metadata: {annotations: {roll: "{{ randAlphaNum 20 }}"}}}`) +
		manifest("Secret", "ca", `data: {crt: "{{ b64enc $ca.Cert }}"}`) +
		manifest("Secret", "tls", `data: {crt: "{{ b64enc $c.Cert }}", key: "{{ b64enc $c.Key }}"}`) +
		manifest("Webhook", "bundle", `data: [{caBundle: "{{ b64enc $ca.Cert }}"}]`)
	for lookup, keepsCertificates := range map[string]bool{"": false, `{{ $_ := lookup "v1" "Secret" "default" "tls" }}`: true} {
		live, _ := packedRendering(t, lookup+template, applications.ForInstall)
		manifests, values := packedRendering(t, lookup+template, applications.ForUpgrade)
		resolve := func() (*generatedvalues.Substitution, error) {
			var targets []generatedvalues.Target
			for name, o := range manifests {
				targets = append(targets, generatedvalues.Target{Manifest: o, Live: live[name]})
			}
			return generatedvalues.Resolve(values, targets, false)
		}
		substitution, err := resolve()
		pt.Must(t, err)
		for name, want := range map[string]bool{"password": true, "url": true, "time": false, "restart": false, "ca": keepsCertificates, "tls": keepsCertificates, "bundle": keepsCertificates} {
			o, err := substitution.Apply(manifests[name])
			pt.Must(t, err)
			if got := reflect.DeepEqual(o.Object["data"], live[name].Object["data"]); got != want {
				t.Errorf("%s with the lookup %q: got kept %t, want %t", name, lookup, got, want)
			}
		}
		if keepsCertificates {
			delete(live, "tls")
			_, err := resolve()
			pt.Refused(t, err, "the current CA in Secret ca has not signed")
		}
	}
}

func TestChart_HashOfGivenPasswordIsNotGenerated(t *testing.T) {
	const data = `stringData: {a: '{{ bcrypt $p }}', b: '{{ htpasswd "app" $p }}', c: '{{ encryptAES "key" $p }}'}`
	template := `{{ $p := "given" }}` + "\n" + manifest("Secret", "given", data) +
		"\n{{ $p = randAlphaNum 20 }}\n" + manifest("Secret", "random", data)
	objects, values := packedRendering(t, template, applications.ForUpgrade)
	for name, want := range map[string]int{"given": 0, "random": 3} {
		if got := values.Fields(objects[name]); len(got) != want {
			t.Errorf("Secret %s: got generated values in %q, want %d fields", name, got, want)
		}
	}
}
