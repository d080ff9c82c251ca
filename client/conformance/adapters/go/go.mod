module adapter

go 1.23

require rondo.example/rondo.git/client/go v0.0.0

replace rondo.example/rondo.git/client/go => ../../../go
