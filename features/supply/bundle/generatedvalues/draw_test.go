package generatedvalues

import (
	"slices"
	"testing"
)

// drawAndApply returns the texts of the targets' Secrets at a site.
func drawAndApply(t *testing.T, values Values, calls []Call, targets ...Target) (texts Values) {
	t.Helper()
	s, err := Resolve(values, targets, false)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Draw(calls, nil); err != nil {
		t.Fatal(err)
	}
	for _, target := range targets {
		applied, err := s.Apply(target.Manifest)
		if err != nil {
			t.Fatal(err)
		}
		texts = append(texts, fieldsOf(applied)["data.key"].text)
	}
	return texts
}

func TestDraw_NewObjectsFollowAnEncodedPassword(t *testing.T) {
	const packed, installed = "PackagesOwnPassword1", "SitesEarlierPassword"
	calls := []Call{
		{Function: "randAlphaNum", Args: []Values{{"20"}}, Results: Values{packed}},
		{Function: "b64enc", Args: []Values{{packed}}, Results: Values{encode(packed)}},
	}
	for range 50 { // The order of a map must not matter.
		got := drawAndApply(t, Values{packed, encode(packed)}, calls, Target{Manifest: secret(encode(packed)), Live: secret(encode(installed))},
			Target{Manifest: secret("password = " + encode(packed))}, Target{Manifest: secret(packed)})
		if want := (Values{encode(installed), "password = " + encode(installed), installed}); !slices.Equal(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
		const chosen = "the operator's own, and not base64"
		got = drawAndApply(t, Values{encode(packed)}, calls, Target{Manifest: secret(encode(packed)), Live: secret(chosen)}, Target{Manifest: secret("password = " + encode(packed))})
		if want := (Values{chosen, "password = " + chosen}); !slices.Equal(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
}

func TestInferCalls_EncodingsFollowTheirArguments(t *testing.T) {
	password := encode("PackagesOwnPassword1")
	for _, values := range []Values{{password, encode(password)}, {encode(password), password}} {
		got := drawAndApply(t, values, InferCalls(values, nil), Target{Manifest: secret(password)}, Target{Manifest: secret(encode(password))})
		if got[0] == password || got[1] != encode(got[0]) {
			t.Errorf("got %q, want a new password and its encoding", got)
		}
	}
}
