package classify

import "testing"

func TestDownloadsAreRecognized(t *testing.T) {
	for target, want := range map[string]bool{
		"/app-1.0.zip": true, "/a.tar.gz?x=1": true, "/Setup.EXE": true, "/s/Ab3/download": true,
		"/get.php?id=1&file=a.zip": true, "/orders?format=csv": true, "/?download_file=7": true,
		"/": false, "/index.php?title=Zip_code": false, "/blob/main.go": false, "/a.zip/about": false,
		"/?s=zip+codes": false, "/user/john.doe": false,
	} {
		if got := MayBeDownload(target); got != want {
			t.Errorf("%s: got %v, want %v", target, got, want)
		}
	}
}

func FuzzMayBeDownload(f *testing.F) {
	f.Add("a=1&b")
	f.Fuzz(func(t *testing.T, query string) {
		if !MayBeDownload("/a.zip?" + query) {
			t.Errorf("the query %q hides a download", query)
		}
	})
}
