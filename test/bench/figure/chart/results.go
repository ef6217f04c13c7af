package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// results is a published file. A benchmark's own result file is only the list of figures.
type results struct {
	Title   string   `json:"title"`
	Other   string   `json:"other"`  // the program that Tripod is compared with
	Source  string   `json:"source"` // where the figures come from
	Figures []result `json:"figures"`
}

// A result is a figure.Figure with the additional fields of a published file. Numbers keep the digits that the
// file has, and are empty where the file has null or nothing.
type result struct {
	Name  string      `json:"name"`
	Unit  string      `json:"unit"`
	Ours  json.Number `json:"ours"`
	Peer  json.Number `json:"peer"`  // the other program's figure
	Ratio json.Number `json:"ratio"` // above 1 if Tripod is better

	OneHostRatio json.Number `json:"oneHostRatio"` // the ratio on one host instead of three
	CPURatio     json.Number `json:"cpuRatio"`
	Target       json.Number `json:"target"`  // the goal for Ratio and OneHostRatio; the manual shows no goals
	MaxOurs      json.Number `json:"maxOurs"` // the goal for Ours, where the goal is no ratio
}

// readResults reads a published file or a benchmark's result file.
func readResults(file string) (results, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return results{}, err
	}
	r := results{Title: strings.TrimSuffix(filepath.Base(file), ".json"), Other: "the other program"}
	var into any = &r
	if bytes.HasPrefix(bytes.TrimSpace(text), []byte("[")) {
		into = &r.Figures
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(into); err != nil {
		return results{}, fmt.Errorf("read %s: %w", file, err)
	}
	return r, nil
}

// floatOrZero returns a number's value, or 0 if it is empty.
func floatOrZero(n json.Number) float64 {
	v, _ := n.Float64() // the decoder has checked the syntax
	return v
}

// formatWithUnit formats a number with thousands separators and its unit. An empty number gives "".
func formatWithUnit(n json.Number, unit string) string {
	text := n.String()
	end := len(text)
	if i := strings.IndexAny(text, ".eE"); i >= 0 {
		end = i
	}
	for i := end - 3; i > 0 && text[i-1] != '-'; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	if text == "" || unit == "" {
		return text
	}
	if unit[0] == '/' || unit[0] == '%' {
		return text + unit
	}
	return text + " " + unit
}
