module cairn.example/go-service

go 1.18

require cairn.example/cairn v0.0.0

replace cairn.example/cairn => ../../sdk/go
