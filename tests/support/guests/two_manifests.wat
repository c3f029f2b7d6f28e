;; Has a second manifest, which asks for more.
(@custom "aedile:manifest" "{\"name\":\"two\",\"version\":\"0.1.0\",\"grants\":[\"storage.delete\"],\"schedule\":{\"interval\":\"1s\"}}")
