package intake

import (
	"bytes"
	"io"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/apt"
	"github.com/tripod-cluster/tripod/features/supply/bundle/signingkeys"
	st "github.com/tripod-cluster/tripod/features/supply/supplytest"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// verifyingPeer is a Server on a host that trusts the keys derived from "tripod", "debian", "site" and "vendor".
type verifyingPeer struct {
	t      *testing.T
	keys   signingkeys.Store
	client supply.Client
}

func newVerifyingPeer(t *testing.T) verifyingPeer {
	return newVerifyingPeerOf(t, st.Peers(t, 1, 1<<30)[0].Replicator)
}

func newVerifyingPeerOf(t *testing.T, replicator *supply.Replicator) verifyingPeer {
	host := files{"var/lib/dpkg/status": []byte("Package: dash\nEssential: yes\nPre-Depends: libc6 (>= 2)\n\nPackage: noded\nDepends: nftables\n\nPackage: tool\n")}
	for secret, path := range map[string]string{"tripod": "usr/share/keyrings/tripod-archive-keyring.gpg", "debian": "usr/share/keyrings/debian-archive-keyring.gpg",
		"site": "etc/controld/keyrings/site.gpg", "vendor": "etc/apt/trusted.gpg.d/vendor.gpg"} {
		key, err := apt.NewKey("maker", []byte(secret))
		st.Must(t, err)
		host[path], err = key.Public()
		st.Must(t, err)
	}
	root := st.Dir(t, host)
	replicator.SigningKeys = Server{Supply: replicator, Root: root}.KeyFingerprints
	server := httptest.NewServer(Server{Supply: replicator, Root: root}.Handler())
	t.Cleanup(server.Close)
	return verifyingPeer{t, signingkeys.Store{Root: root}, supply.Client{HTTP: server.Client(), URL: server.URL}}
}

// upload reads a bundle and pushes its blobs.
func (p verifyingPeer) upload(bundle files) *Batch {
	d := &Batch{Unsigned: true, DefaultSuite: "debian-trixie"}
	p.t.Cleanup(d.Close)
	d.TrustHostKeys(p.keys)
	st.Must(p.t, d.Read(p.t.Context(), st.Dir(p.t, bundle)))
	for _, i := range d.Items {
		st.Must(p.t, p.client.PushBlobs(p.t.Context(), i.Blobs, func(sum digest.Digest) (supply.Content, error) { return io.NopCloser(d.Blobs[sum].Reader()), nil }))
	}
	return d
}

func (p verifyingPeer) add(bundle files) error {
	return p.upload(bundle).Submit(p.t.Context(), p.client)
}

func (p verifyingPeer) wantSigners(want string) {
	p.t.Helper()
	status, err := p.client.Status(p.t.Context())
	var got []string
	for _, i := range status.Items {
		if i.Unsigned {
			i.Signer.Name += "unsigned"
		}
		got = append(got, i.Name+"="+i.Signer.Name)
	}
	if strings.Join(got, " ") != want || err != nil {
		p.t.Errorf("got %v (%v), want %q", got, err, want)
	}
}

func packageBundle(t *testing.T, secret string, deb []byte, control string) files {
	index := []byte(apt.Entry(apt.Paragraph(control), indexEntry("p.deb", deb)))
	return files{"p.deb": deb, "Packages": index, "InRelease": signedRelease(t, secret, indexEntry("Packages", index))}
}

func imageBundle(t *testing.T, secret, name string, content []byte) files {
	return files{name: content, "InRelease": signedRelease(t, secret, indexEntry(name, content))}
}

func TestServer_BindsPackageNamesToScopes(t *testing.T) {
	const own, base = "reserved for Tripod", "reserved for the base system"
	for _, c := range []struct{ key, name, fields, want string }{
		{"tripod", "controld", "", ""},
		{"tripod", "libc6", "", ""},
		{"debian", "libc6", "", ""},
		{"site", "tool", "Depends: controld\nBreaks: libc6 (<< 2)\n", ""},
		{"untrusted", "tool", "", ""},
		{"debian", "noded", "", own},
		{"site", "controld", "", own},
		{"untrusted", "controld", "", own},
		{"vendor", "tripod-archive-keyring", "", own},
		{"site", "tool", "provides: other,\n Noded:any (= 9)\n", own},
		{"site", "tool", "Replaces: controld\n", own},
		{"site", "tool", "Conflicts: controld\n", own},
		{"vendor", "libc6", "", base},
		{"untrusted", "nftables", "", base},
		{"site", "linux-image-amd64", "", base},
		{"site", "tool", "Replaces: dash\n", base},
		{"site", "tool", "Essential: true\n", base},
		{"site", "tool", "Provides : noded\n", "malformed"},
		{"site", "tool", "Provides: other\nProvides: noded\n", "repeated"},
	} {
		deb, control := st.Deb(t, c.name, "1")
		bundle, p := packageBundle(t, c.key, deb, control+c.fields), newVerifyingPeer(t)
		if err := p.add(bundle); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: got %v, want %q", c, err, c.want)
		} else if err != nil {
			p.wantSigners("")
		}
	}
}

func TestServer_ChecksTheNameInsideThePackage(t *testing.T) {
	deb, control := st.Deb(t, "controld", "1")
	err := newVerifyingPeer(t).add(packageBundle(t, "site", deb, strings.Replace(control, "controld", "tool", 1)))
	if err == nil || !strings.Contains(err.Error(), "reserved for Tripod") {
		t.Errorf("got %v, want the name refused", err)
	}
}

func TestServer_AcceptsLargePackage(t *testing.T) {
	prerequisite.Programs(t, "dpkg-deb")
	_, control := st.Deb(t, "large", "1")
	dir := st.Dir(t, files{"p/DEBIAN/control": []byte(control), "p/data": make([]byte, 1<<20)})
	st.Must(t, os.Chmod(dir+"/p/DEBIAN", 0o755))
	deb, err := exec.Command("sh", "-ec", `dpkg-deb -Znone -b "$0/p" >&2; cat "$0/p.deb"`, dir).Output()
	st.Must(t, err)
	st.Must(t, newVerifyingPeer(t).add(packageBundle(t, "site", deb, control)))
}

func TestServer_NarrowerKeyMayRepeatButNotUpdateBasePackage(t *testing.T) {
	p := newVerifyingPeer(t)
	deb, control := st.Deb(t, "lvm2", "1")
	for _, key := range []string{"tripod", "site", "untrusted"} {
		st.Must(t, p.add(packageBundle(t, key, deb, control)))
	}
	if deb, control = st.Deb(t, "lvm2", "2"); p.add(packageBundle(t, "site", deb, control)) == nil {
		t.Error("got a new version accepted from the site's key, want an error")
	}
	p.wantSigners("lvm2_1_all=tripod-archive-keyring")
}

func TestServer_RecordsSigners(t *testing.T) {
	prerequisite.Programs(t, "/usr/lib/apt/apt-helper")
	p := newVerifyingPeer(t)
	image := func(name string) []byte {
		return st.Tar(t, st.NewImage(t, bytes.Repeat([]byte(name), 999)).Layout(t, name))
	}
	st.Must(t, p.add(imageBundle(t, "site", "i.tar", image("a.test/plain:1"))))
	st.Must(t, p.add(imageBundle(t, "vendor", "i.tgz", gzipped(t, image("b.test/compressed:1")))))
	st.Must(t, p.add(imageBundle(t, "untrusted", "i.tar", image("c.test/other:1"))))
	for _, signedForm := range []string{"compressed", "plain"} {
		deb, control := st.Deb(t, signedForm, "1")
		index := packageBundle(t, "site", deb, control)["Packages"]
		forms := files{"compressed": gzipped(t, index), "plain": index}
		st.Must(t, p.add(files{"p.deb": deb, "Packages.gz": forms["compressed"], "InRelease": signedRelease(t, "site", indexEntry("main/Packages", forms[signedForm]))}))
	}
	p.wantSigners("a.test/plain:1=site b.test/compressed:1=vendor c.test/other:1=unsigned compressed_1_all=site plain_1_all=site")
}

func TestServer_DoesNotRelyOnTheClient(t *testing.T) {
	deb, control := st.Deb(t, "tool", "1")
	pkg := packageBundle(t, "site", deb, control)
	image := imageBundle(t, "site", "i.tar", st.Tar(t, st.NewImage(t, []byte("layer")).Layout(t, "a.test/a:1")))
	for name, c := range map[string]struct {
		bundle files
		change func(*Batch)
	}{
		"no signature":      {pkg, func(d *Batch) { d.releases = nil }},
		"damaged signature": {pkg, func(d *Batch) { d.releases[0].Text = flipBit(d.releases[0].Text) }},
		"changed index":     {pkg, func(d *Batch) { d.listedFiles[0].Size-- }},
		"changed fields":    {pkg, func(d *Batch) { d.Items[0].Control += "Depends: other\n" }},
		"renamed image":     {image, func(d *Batch) { d.Items[0].Name = "a.test/b:1" }},
	} {
		p := newVerifyingPeer(t)
		d := p.upload(c.bundle)
		d.Items[0].Signer = supply.Signer{Name: "claimed", Scope: supply.TripodScope}
		c.change(d)
		for _, err := range []error{d.Submit(t.Context(), p.client), p.client.Add(t.Context(), d.Items)} {
			if err == nil {
				t.Errorf("%s: got success, want a refusal", name)
			}
		}
	}
}
