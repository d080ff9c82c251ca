module rondo.example/rondo.git/client/go

go 1.23
