package generatedvalues

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"
)

const alphanumeric = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"

func secret(text string) *object {
	return &object{Object: map[string]any{"apiVersion": "v1", "kind": "Secret", "metadata": map[string]any{"name": "db"}, "data": map[string]any{"key": encode(text)}}}
}

func applyOver(values Values, target Target, useRecorded bool) (*object, error) {
	s, err := Resolve(values, []Target{target}, useRecorded)
	if err != nil {
		return nil, err
	}
	return s.Apply(target.Manifest)
}

func TestResolve_KeepsValuesAndAppliesTheRest(t *testing.T) {
	const punctuation = alphanumeric + ` !"#$%&'()*+,-./:;<=>?@[\]^_{|}~`
	for name, c := range map[string]struct {
		was, is, alphabet string
		length            int
	}{
		"password":    {"<1>", "<1>", alphanumeric, 16},
		"PIN":         {"<1>", "<1>", "0123456789", 6},
		"punctuation": {"<1>", "<1>", punctuation, 24},
		"binary":      {"<1>", "<1>", "\x00\n\xff\xfe\x80\x91\xa2ab", 32},
		"URL":         {"postgres://app:<1>@old/db", "postgres://app:<1>@new:5432/db", alphanumeric, 16},
		"JSON":        {`{"a":1,"key":"<1>","salt":"<2>"}`, `{"a":2,"salt":"<2>","key":"<1>","b":3}`, alphanumeric + "+/", 20},
		"sections":    {"[a]\npassword=<1>\n[b]\npassword=<2>\nsize=1\n", "size=2\n[b]\npassword=<2>\n[a]\npassword=<1>\n", alphanumeric, 10},
		"YAML":        {"size: 1\npassword: <1>\n", "size: 2\npassword: <1>\nmore: 3\n", punctuation, 24},
	} {
		t.Run(name, func(t *testing.T) {
			random := rand.New(rand.NewPCG(1, 2))
			generate := func() *strings.Replacer {
				b := make([]byte, 2*c.length)
				for i := range b {
					b[i] = c.alphabet[random.IntN(len(c.alphabet))]
				}
				return strings.NewReplacer("<1>", string(b[:c.length]), "<2>", string(b[c.length:]))
			}
			for range 50 {
				installed, manifest := generate(), secret(generate().Replace(c.is))
				values := Detect([]*object{manifest}, []*object{secret(generate().Replace(c.is))})
				upgraded, err := applyOver(values, Target{Manifest: manifest, Live: secret(installed.Replace(c.was))}, false)
				if got, want := fieldsOf(upgraded)["data.key"].text, installed.Replace(c.is); err != nil || got != want {
					t.Fatalf("upgrade: got %q, %v, want %q", got, err, want)
				}
				rolledBack, err := applyOver(nil, Target{Manifest: secret(generate().Replace(c.was)), Live: upgraded}, true)
				if got, want := fieldsOf(rolledBack)["data.key"].text, installed.Replace(c.was); err != nil || got != want {
					t.Fatalf("rollback to a package that lists no values: got %q, %v, want %q", got, err, want)
				}
			}
		})
	}
}

func TestResolve_RefusesToGuess(t *testing.T) {
	for _, live := range []string{"pass: planted1", "app:planted1@a\napp:planted2@b", "app:planted@sign@old"} {
		_, err := applyOver(Values{"planted3"}, Target{Manifest: secret("app:planted3@new"), Live: secret(live)}, false)
		if got := fmt.Sprint(err); !strings.Contains(got, "Secret db: data.key") || strings.Contains(got, "planted") {
			t.Errorf("%q: got %v, want an error with the field and without a value", live, err)
		}
	}
}

func TestResolve_KeepsValueThatOnlyAnInstallationGenerates(t *testing.T) {
	o, err := applyOver(Values{"generated"}, Target{Manifest: secret(""), AtInstall: secret("generated"), Live: secret("current")}, false)
	if got := fieldsOf(o)["data.key"].text; err != nil || got != "current" {
		t.Errorf("got %q, %v, want current", got, err)
	}
}

func TestInfer_IgnoresDeliberateDifferences(t *testing.T) {
	for install, upgrade := range map[string]string{"new": "existing", "revision: 1": "revision: 2", "mode=install": "mode=upgrade", "aaaaaaaa,bbbbbbbb": "bbbbbbbb,aaaaaaaa"} {
		if got := Infer([]*object{secret(install)}, []*object{secret(upgrade)}); len(got) > 0 {
			t.Errorf("%q and %q: got %q, want no value", install, upgrade, got)
		}
	}
}

func TestResolve_ValuesInListsAndAnnotations(t *testing.T) {
	for name, c := range map[string]struct {
		was, is string
		refused bool
	}{
		"env":                {was: "env: [{name: A, value: KEPT}]", is: "env: [{name: B, value: b}, {name: A, value: KEPT}]"},
		"args":               {was: "args: [--password, KEPT]", is: "args: [-v, --password, KEPT, 1]"},
		"unnamed item":       {was: "users: [{p: KEPT}]", is: "users: [{p: KEPT, role: a}]"},
		"annotation":         {was: "metadata: {annotations: {a: KEPT}}", is: "metadata: {annotations: {a: KEPT}}"},
		"pod annotation":     {was: "t: {metadata: {annotations: {password: KEPT}}}", is: "t: {metadata: {annotations: {password: KEPT}}}"},
		"rollout":            {was: "t: {metadata: {annotations: {rollme: NEW, a: NEW, checksum/secret: NEW}}}", is: "t: {metadata: {annotations: {rollme: at NEW, a: NEW, checksum/secret: NEW}}}"},
		"checksum in env":    {was: "env: [{name: CONFIG_HASH, value: NEW}]", is: "env: [{name: CONFIG_HASH, value: NEW}]"},
		"new copy":           {was: "args: [-v]", is: "args: [-v, NEW], password: NEW"},
		"renamed env":        {"env: [{name: A, value: KEPT}]", "env: [{name: B, value: KEPT}]", true},
		"displaced argument": {"args: [login, -v, KEPT]", "args: [login, KEPT]", true},
	} {
		t.Run(name, func(t *testing.T) {
			render := func(text, kept, replaced string) *object {
				o := &object{}
				if err := yaml.Unmarshal([]byte("{"+strings.NewReplacer("KEPT", kept, "NEW", replaced).Replace(text)+"}"), &o.Object); err != nil {
					t.Fatal(err)
				}
				o.SetName("db")
				return o
			}
			apply := func(text, value string, live *object) (*object, error) {
				o := render(text, value, value)
				return applyOver(Detect([]*object{o}, []*object{render(text, "planted0", "planted0")}), Target{Manifest: o, Live: live}, false)
			}
			live, err := apply(c.was, "planted1", nil)
			if err != nil {
				t.Fatal(err)
			}
			got, err := apply(c.is, "planted2", live)
			if (err != nil) != c.refused {
				t.Fatalf("got %v, want refused %t", err, c.refused)
			}
			if c.refused {
				return
			}
			annotations := got.GetAnnotations()
			if delete(annotations, annotation); len(annotations) == 0 {
				annotations = nil
			}
			got.SetAnnotations(annotations)
			if want := render(c.is, "planted1", "planted2"); fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("got %v, want %v", got, want)
			}
		})
	}
}

func TestResolve_AdviceForNewValueKeepsTheOthers(t *testing.T) {
	values, manifest := Values{"planted1", "planted2"}, secret("a=planted1\nb=planted2\n")
	_, err := applyOver(values, Target{Manifest: manifest, Live: secret("a=original\n")}, false)
	if got := fmt.Sprint(err); !strings.Contains(got, "add its setting") || strings.Contains(got, "remove") {
		t.Errorf("got %v, want the advice to add the setting", err)
	}
	const edited = "a=original\nb=chosen\n"
	o, err := applyOver(values, Target{Manifest: manifest, Live: secret(edited)}, false)
	if got := fieldsOf(o)["data.key"].text; err != nil || got != edited {
		t.Errorf("got %q, %v, want %q", got, err, edited)
	}
}
