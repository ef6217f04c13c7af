package redact

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"html"
	"net/url"
	"strconv"
	"strings"
	"testing"
)

func TestText_KnownValueInEveryEncoding(t *testing.T) {
	inBase64 := func(s string) string { return base64.RawStdEncoding.EncodeToString([]byte(s)) }
	quoted := func(s string) string { s = strconv.Quote(s); return s[1 : len(s)-1] }
	encodings := map[string]func(string) string{
		"plain": strings.Clone, "base64": inBase64, "quoted": quoted, "URL query": url.QueryEscape, "HTML": html.EscapeString,
		"base64 after one byte":  func(s string) string { return inBase64(":" + s + "\n") },
		"base64 after two bytes": func(s string) string { return inBase64("u:" + s) },
		"base64 in a word":       func(s string) string { return "id-" + inBase64(s) },
		"base64 twice":           func(s string) string { return inBase64(inBase64(s)) },
		"base64 for URLs":        func(s string) string { return base64.RawURLEncoding.EncodeToString([]byte(s)) },
		"hexadecimal":            func(s string) string { return strings.ToUpper(hex.EncodeToString([]byte(s))) },
		"quoted twice":           func(s string) string { return quoted(quoted(s)) },
		"JSON":                   func(s string) string { b, _ := json.Marshal(s); return string(b[1 : len(b)-1]) },
	}
	for _, value := range []string{"hunter", `a"b<c d%41ü?>`, "correct horse battery staple, and some more words"} {
		r := New()
		r.Add(value + "\n")
		for name, encode := range encodings {
			if got, want := r.Text("saw "+encode(value)+" today"), "saw "+Marker+" today"; got != want {
				t.Errorf("%q, %s: got %q, want %q", value, name, got, want)
			}
		}
	}
}

func TestText_PartsOfKnownValues(t *testing.T) {
	const long = "abcdefghijklmnopqrstuvwxyzzyxwvutsrqponmlkjihgfedcba"
	r := New()
	r.Add(long)
	r.Add("postgres://app:sunshine@db/shop")
	r.Add("first line\nsecond line")
	r.AddArguments([]string{"sh", "-c", "connect xk39dkq0z && sleep 5", "--password", "swordfish", "--licence=gold-plated", "-phuntertwo"})
	r.AddEmbedded("machine 192.0.2.1:6443 login node password 0a1b2c3d4e")
	for _, part := range []string{long[:19], long[3:26], "sunshine", "huntertwo", "second line", "xk39dkq0z", "swordfish", "gold-plated", "0a1b2c3d4e"} {
		if got := r.Text(part); got != Marker {
			t.Errorf("%q: got %q, want %q", part, got, Marker)
		}
	}
}

func TestText_KeepsDiagnosticText(t *testing.T) {
	r := New()
	r.AddSetting("LOG_LEVEL", "warning")
	r.AddSetting("SERVER", "192.0.2.7:6443")
	r.AddArguments([]string{"controller", "--timeout", "--root=/var/lib/kubelet"})
	r.Add("true")
	r.Add("2030-01-02T03:04:05Z was the last rotation")
	for _, name := range []string{"kube-system", "orders-database-primary", "registry.example/shop/web:1.2"} {
		r.Add(name)
		r.Allow(name)
	}
	for _, text := range []string{
		"warning: the controller cannot reach 192.0.2.7:6443 within --timeout: ready=true",
		"pod kube-system/orders-database-primary runs registry.example/shop/web:1.2",
		`secret "db" not found in /var/lib/kubelet/pods/0b1f6c1e-52b4-4b0b-9d3c-0d6f1c2a7e55/volumes`,
		"image sha256:9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08",
		"Readiness probe failed: HTTP probe failed with statuscode: 503",
		`Liveness probe failed: Get "http://10.0.0.4:80/": dial tcp 10.0.0.4:80: connect: connection refused`,
		"secretKeyFile: /etc/controld/s3.key",
		"https://mirror.test:5000/web@sha256:9f86 https://[2001:db8::1]:5000/web@sha256:9f86",
		"Event pinned.18f63b2c9a41d07e",
		"2030-01-02T03:04:59Z started",
		"get token: connection refused for system:serviceaccount:auth:deployer",
	} {
		if got := r.Text(text); got != text {
			t.Errorf("got %q, want %q", got, text)
		}
	}
}

func TestAddSetting_RepeatedSettingIsSkipped(t *testing.T) {
	r := New()
	if got := testing.AllocsPerRun(10, func() { r.AddSetting("SERVER", "https://auth.shop.svc:8443") }); got != 0 {
		t.Errorf("got %v allocations for a repeated setting, want none", got)
	}
	r.AddSetting("MODE", "sunshine")
	r.AddSetting("PASSWORD", "sunshine")
	if got := r.Text("sunshine"); got != Marker {
		t.Errorf("got %q for a value that was repeated under a credential's name, want %q", got, Marker)
	}
}

func TestPatterns_UnknownSecrets(t *testing.T) {
	// The text between « and » must be replaced.
	for _, example := range []string{
		"DB_PASSWORD=«abc» user=app",
		`{"token": "«a b\"c»", "user": "app"}`,
		`err="bad request {\"apiKey\":\"«a b»\"}"`,
		"netroot=iscsi:user:«abc»@192.0.2.1::3260::iqn.2030-01.test:root ro",
		"root=iscsi:user:«abc:target:def»@192.0.2.1::::iqn.2030-01.test:root",
		"open app:«a/b@c»@tcp(db:3306)/shop",
		"postgres://app:«1a/b»@db/shop",
		"requirepass «abc»",
		"CREATE USER app IDENTIFIED BY '«a b»';",
		"run --db-password «abc» --verbose",
		"Authorization: «Basic YTpi»",
		"proxy http://app:«p@ss»@proxy:3128 refused",
		`Get "https://s3/bucket?«X-Amz-Signature=abc»": EOF`,
		`{"url": "https://s3/bucket?«a=1\u0026sig=abc»"}`,
		`msg="Timeout or abort while handling" URI="/api/v1/namespaces/shop/pods/db/exec?«command=mysql&command=-pabc»" auditID=1`,
		`msg="Impacted events:\nuri=\"/api/v1/namespaces/shop/pods/db/exec?«command=mysql&command=-pabc»\" response=\"101\""`,
		"saw «eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiJ4In0.c2ln» today",
		"join tripod1.node.«abcdef.0123456789abcdef.00ff»@192.0.2.1",
		"saw «abcdef.0123456789abcdef» today",
		"saw «AGE-SECRET-KEY-1QQPZRY9X8» today",
		"saw «yAnz5TF+lXXJte14tji3zlMNq+hd2rYUIgJBgB3fBmk»=",
		"-----BEGIN EC PRIVATE KEY-----«\nabc\n»-----END EC PRIVATE KEY-----",
		"Readiness probe failed: «one\ntwo»",
		`PostStartHook failed: command «["sh" "-c" "abc"]: exit code 1: abc»`,
		"config &ContainerConfig{Args:«[abc],Envs:[]*KeyValue{}}»",
	} {
		before, rest, _ := strings.Cut(example, "«")
		secret, after, _ := strings.Cut(rest, "»")
		if got, want := Patterns(before+secret+after), before+Marker+after; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestLog_ProbeOutputEndsWithItsEntry(t *testing.T) {
	got := New().Log("10:00 Startup probe failed: one\n      two\n10:01 started\n")
	if want := "10:00 Startup probe failed: " + Marker + "\n10:01 started\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestJSON_RedactsOnlyValues(t *testing.T) {
	r := New()
	r.Add("message")
	got, err := r.JSON([]byte(`{"message" : ["a \"message\\", 12345678901234567890]}`))
	if want := `{"message" : ["a \"[REDACTED]\\", 12345678901234567890]}`; err != nil || string(got) != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
	if got, err := r.JSON([]byte(`{"a": "message`)); err == nil {
		t.Errorf("got %s for a truncated document, want an error", got)
	}
}

func FuzzLog_KnownValueNeverRemains(f *testing.F) {
	const value = "s3cr3t-value"
	r := New()
	r.Add(value)
	f.Add(`\x%4&#`, "&;\\")
	f.Add("-----BEGIN PRIVATE KEY-----\n", "\n password=\"")
	f.Fuzz(func(t *testing.T, before, after string) {
		if got := r.Log(before + value + after); strings.Contains(got, value) {
			t.Errorf("got %q, want no %q in it", got, value)
		}
	})
}

func BenchmarkLog(b *testing.B) {
	r := New()
	for i := range 10000 {
		r.Add(strconv.Itoa(i*7919) + "-some-secret-value")
	}
	text := strings.Repeat(`2030-01-02T03:04:05.678901+0000 containerd[412]: level=info msg="StartContainer for `+
		`\"9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08\" returns successfully"`+"\n", 1000)
	b.SetBytes(int64(len(text)))
	for b.Loop() {
		r.Log(text)
	}
}

func TestAdd_PasswordInsideAFile(t *testing.T) {
	const password = "sunshine"
	basic := base64.StdEncoding.EncodeToString([]byte("robot:" + password))
	for _, file := range []string{
		`{"auths":{"registry.example":{"auth":"` + basic + `"}}}`,
		`authorization = "Basic ` + basic + `"`,
		"db:5432:*:app:sunshine\r\n",
		"port 6379\nrequirepass sunshine\n",
		`masterauth "sunshine"`,
		"ALTER ROLE app PASSWORD 'sunshine';",
		"ro netroot=iscsi:user:sunshine@192.0.2.1::::iqn.2030-01.test:root",
	} {
		r := New()
		r.Add(file)
		if got := r.Text(password); got != Marker {
			t.Errorf("%q: got %q, want %q", file, got, Marker)
		}
	}
}
