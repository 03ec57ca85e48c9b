// Compares backhand's CPU cost with other proxies; see README.md. Standard library only.
module backhand/contrib/bench

go 1.26.0
