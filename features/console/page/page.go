// Package page writes the self-contained HTML page of the console and of the static report.
//
// The page's script inserts data only as text nodes, and a Content Security Policy enforces that. Package consoleapi
// describes where the script gets its data.
package page

import (
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"fmt"
	"html/template"
	"io"
	"io/fs"
	"strings"

	"github.com/tripod-cluster/tripod/features/console/consoleapi"
)

//go:embed assets
var assets embed.FS

// content is the input of the template. Data is nil in the live console.
type content struct {
	Policy string
	Style  template.CSS
	Script template.JS
	Data   *consoleapi.Page
}

// WriteReport writes a page that carries its data, and may make no network request.
func WriteReport(w io.Writer, data consoleapi.Page) error { return write(w, &data, "'none'") }

// WriteConsole writes a page without data, which may make requests only to its own origin.
func WriteConsole(w io.Writer) error { return write(w, nil, "'self'") }

func write(w io.Writer, data *consoleapi.Page, connectSource string) error {
	page, err := template.ParseFS(assets, "assets/page.html")
	if err != nil {
		return fmt.Errorf("parse the page's template: %w", err)
	}
	style, err := concatenate("assets/*.css")
	if err != nil {
		return err
	}
	script, err := concatenate("assets/*.js")
	if err != nil {
		return err
	}
	policy := fmt.Sprintf("default-src 'none'; script-src %s; style-src %s; connect-src %s; img-src data:; base-uri 'none'; form-action 'none'; "+
		"require-trusted-types-for 'script'; trusted-types 'none'", hashSource(script), hashSource(style), connectSource)
	if err := page.Execute(w, content{Policy: policy, Style: template.CSS(style), Script: template.JS(script), Data: data}); err != nil {
		return fmt.Errorf("write the page: %w", err)
	}
	return nil
}

// concatenate joins the matching assets in the order of their names.
func concatenate(pattern string) (string, error) {
	names, err := fs.Glob(assets, pattern)
	if err != nil {
		return "", err
	}
	var all strings.Builder
	for _, name := range names {
		text, err := assets.ReadFile(name)
		if err != nil {
			return "", err
		}
		all.Write(text)
	}
	return all.String(), nil
}

// hashSource returns the Content Security Policy source that allows an inline element with exactly this content.
func hashSource(content string) string {
	sum := sha256.Sum256([]byte(content))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}
