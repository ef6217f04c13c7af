package repository

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/apt"
	st "github.com/tripod-cluster/tripod/features/supply/supplytest"
	"github.com/tripod-cluster/tripod/internal/records"
)

const bookworm, trixie = "debian-bookworm", "debian-trixie"

// addPackage adds version 1 of a package. Without a suite, the record is the one that 0.1.0~991 wrote.
func addPackage(t *testing.T, p *st.Peer, suite, name, content, fields string) error {
	d := digest.FromString(content)
	st.Must(t, p.Shelf.Put(d, strings.NewReader(content)))
	return p.Client.Add(t.Context(), []supply.Item{{Name: name + "_1_all", Suite: suite, Root: d, Blobs: map[digest.Digest]int64{d: int64(len(content))},
		Control: apt.Paragraph("Package: " + name + "\nVersion: 1\nArchitecture: all\n" + fields)}})
}

func mixedSupply(t *testing.T) *st.Peer {
	p := st.Peers(t, 1, 1<<20)[0]
	for _, i := range [][4]string{
		{"", "kubectl", "kubectl", "Source: tripod\n"}, {"", "shop", "shop", "Tripod-Application: 1\n"}, {"", "libc6", "libc-12"},
		{bookworm, "libc6", "libc-12"}, {trixie, "libc6", "libc-13"},
		{bookworm, "tzdata", "tzdata"}, {trixie, "tzdata", "tzdata"},
		{trixie, "tool", "tool"}, {supply.AllSuites, "tool", "tool"},
	} {
		st.Must(t, addPackage(t, p, i[0], i[1], i[2], i[3]))
	}
	return p
}

func request(t *testing.T, p *st.Peer, path string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil)
	http.StripPrefix("/", Server{Keeper: p.Replicator, Applications: true}).ServeHTTP(w, r)
	return w
}

// downloadAll returns the content of every package that the repository at dir lists.
func downloadAll(t *testing.T, p *st.Peer, dir string) string {
	var contents []string
	for entry, err := range apt.Paragraphs(request(t, p, dir+"./Packages").Body) {
		st.Must(t, err)
		contents = append(contents, request(t, p, dir+entry.Get("Filename")).Body.String())
	}
	return strings.Join(contents, " ")
}

func TestSuites_EachHostGetsOnlyItsRelease(t *testing.T) {
	p := mixedSupply(t)
	for _, tc := range []struct{ dir, want string }{
		{"/suites/debian-bookworm/", "kubectl libc-12 shop tool tzdata"},
		{"/suites/debian-trixie/", "kubectl libc-13 shop tool tzdata"},
		{"/suites/ubuntu-jammy/", "kubectl shop tool"},
		{"/", "kubectl shop tool"},
	} {
		if got := downloadAll(t, p, tc.dir); got != tc.want {
			t.Errorf("%s: got %q, want %q", tc.dir, got, tc.want)
		}
	}
	if got := request(t, p, "/suites/debian-trixie/pool/"+digest.FromString("libc-12").Encoded()+"/libc6.deb").Code; got != http.StatusNotFound {
		t.Errorf("a package from the previous release's lists: got status %d, want 404", got)
	}
}

func TestSuites_RecordsKeepTheirKeys(t *testing.T) {
	flat, err := records.List[supply.Item](mixedSupply(t).Records, "/tripod/supply/items/")
	st.Must(t, err)
	got, want := slices.Sorted(maps.Keys(flat)), []string{"kubectl_1_all", "libc6_1_all", "shop_1_all", "tool_1_all"}
	if !slices.Equal(got, want) || flat["libc6_1_all"].Root != digest.FromString("libc-12") {
		t.Errorf("got the flat catalog %v, want %v with Debian 12's libc6", flat, want)
	}
}

func TestSuites_RejectTwoFilesOfOneNameForOneHost(t *testing.T) {
	p := mixedSupply(t)
	for suite, name := range map[string]string{bookworm: "libc6", trixie: "libc6", supply.AllSuites: "tzdata", "ubuntu-noble": "tool"} {
		if err := addPackage(t, p, suite, name, "other", ""); err == nil || !strings.Contains(err.Error(), "different content") {
			t.Errorf("%s in %s: got %v, want a conflict", name, suite, err)
		}
	}
	if err := addPackage(t, p, "trixie", "new", "new", ""); err == nil || !strings.Contains(err.Error(), "ID-CODENAME") {
		t.Errorf("a bare codename: got %v, want an error that gives the form", err)
	}
}

func TestSuites_PinAndRemoveInOneSuite(t *testing.T) {
	p := mixedSupply(t)
	_, err := p.SetKept(t.Context(), true, "tzdata/"+trixie)
	st.Must(t, err)
	if _, err := p.Remove(t.Context(), "tzdata"); err == nil {
		t.Error("a pinned package was removed")
	}
	got, err := p.Remove(t.Context(), "*/"+bookworm)
	if want := []string{"libc6_1_all/" + bookworm, "tzdata_1_all/" + bookworm}; !slices.Equal(got, want) {
		t.Errorf("got %v removed (%v), want %v", got, err, want)
	}
	for suite, want := range map[string]string{bookworm: "kubectl shop tool", trixie: "kubectl libc-13 shop tool tzdata"} {
		if got := downloadAll(t, p, "/suites/"+suite+"/"); got != want {
			t.Errorf("%s: got %q, want %q", suite, got, want)
		}
	}
}
