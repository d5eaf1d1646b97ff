package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"os"
)

// web is one HTTP connection. If the variable JOBS_CA names a CA certificate, the connection uses TLS, and each request
// logs in with JOBS_USER and JOBS_PASSWORD.
type web struct {
	client         *http.Client
	origin         string
	user, password string
}

func newWeb(address string) web {
	transport := &http.Transport{}
	w := web{client: &http.Client{Transport: transport}, origin: "http://" + address}

	if path := os.Getenv("JOBS_CA"); path != "" {
		roots := x509.NewCertPool()
		require(roots.AppendCertsFromPEM(must(os.ReadFile(path))), "the file has no certificate", path)
		transport.TLSClientConfig = &tls.Config{RootCAs: roots}
		w.origin = "https://" + address
		w.user = os.Getenv("JOBS_USER")
		w.password = os.Getenv("JOBS_PASSWORD")
	}
	return w
}

// post decodes the JSON of a successful response into `result`.
func (w web) post(path string, headers http.Header, body []byte, result any) {
	request := must(http.NewRequest(http.MethodPost, w.origin+path, bytes.NewReader(body)))
	maps.Copy(request.Header, headers)
	if w.user != "" {
		request.SetBasicAuth(w.user, w.password)
	}

	response := must(w.client.Do(request))
	defer response.Body.Close()
	text := must(io.ReadAll(response.Body))
	if response.StatusCode/100 != 2 {
		require(false, "a request failed", string(text))
	}

	check(json.Unmarshal(text, result))
}
