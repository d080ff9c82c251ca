# Runs units of Redis' own test suite against a server that runs already. Connects to no other.
#
# Usage, in the directory of Redis' sources: tclsh suite.tcl HOST PORT EXCEPTIONS UNIT…
# Prints a line for each test: `ok NAME`, `lacking NAME: ERROR` for one that uses what the server refuses by name, `excepted NAME`, or
# `failed NAME: ERROR`.

# Names that the suite does not use itself.
lassign $argv under_test(host) under_test(port) under_test(exceptions)
set under_test(units) [lrange $argv 3 end]

rename socket connect_anywhere
proc socket {args} {
    if {[lrange $args end-1 end] ne [list $::under_test(host) $::under_test(port)]} {
        error "$args is not the server under test"
    }
    connect_anywhere {*}$args
}

# Some tests end processes or start servers: they get no program but this.
rename exec start_any
proc exec {args} {
    if {[lindex $args 0] ne "uname"} { error "$args is no program for the tests of the server under test" }
    start_any {*}$args
}

# The suite defines its procedures, and then ends because it only lists its tests.
rename exit leave
proc exit {args} { error "the suite is loaded" }
set argv {--list-tests}
rename puts say
proc puts {args} {}
catch {source tests/test_helper.tcl}
rename puts {}
rename say puts
rename exit {}
rename leave exit
if {[info procs redis_client] eq ""} {
    puts stderr "the suite has changed: it defines no redis_client"
    exit 1
}

set ::external 1
set ::singledb 1
set ::ignoreencoding 1
set ::ignoredigest 1
set ::denytags {needs:repl needs:debug slow}
set ::host $under_test(host)
set ::port $under_test(port)

# Names of tests as patterns, each with a reason behind `|`.
set ::excepted {}
set file [open $under_test(exceptions)]
foreach line [split [read $file] "\n"] {
    if {$line ne "" && [string index $line 0] ne "#"} { lappend ::excepted [string trim [lindex [split $line |] 0]] }
}
close $file

# Encodings are not compared, so settings of them are left out. Units end where they are refused.
rename r ask
proc r {args} {
    if {![regexp {^config set \S+-max-(ziplist|listpack|intset)-} $args]} { ask {*}$args }
}

proc send_data_packet {args} {}

proc tell {outcome name {error ""}} {
    set text "$outcome $name"
    if {$error ne ""} { append text ": $error" }
    puts [string range [string map {"\n" " " "\r" " "} $text] 0 600]
    flush stdout
}

# Rondo names itself where it lacks something.
proc is_lacking {error} {
    regexp {(ERR|CROSSSLOT) [^\n]*rondo|unknown subcommand} $error
}

proc test {name code {okpattern undefined} {tags {}}} {
    if {![tags_acceptable [concat $::tags $tags] why]} return
    foreach pattern $::excepted {
        if {[string match $pattern $name]} { return [tell excepted $name] }
    }
    if {[catch {uplevel 1 $code} result]} {
        tell [expr {[is_lacking $result] ? "lacking" : "failed"}] $name $result
        # The test may have left replies unread, or a transaction open.
        catch reconnect
    } elseif {$okpattern in [list undefined $result] || [string match $okpattern $result]} {
        tell ok $name
    } else {
        tell [expr {[is_lacking $result] ? "lacking" : "failed"}] $name "'$result' instead of '$okpattern'"
    }
}

# Runs the tests of a unit against the server, which is emptied before.
proc start_server {options {code undefined}} {
    set before $::tags
    if {[dict exists $options tags]} { set ::tags [concat $::tags [string map {\" ""} [dict get $options tags]]] }
    if {[tags_acceptable $::tags why]} {
        lappend ::servers [dict create host $::host port $::port config [dict create port $::port]]
        reconnect
        r flushall
        if {[catch {uplevel 1 $code} error]} {
            tell [expr {[is_lacking $error] ? "lacking" : "failed"}] "the rest of $::curfile" $error
        }
        [srv client] close
        set ::servers [lrange $::servers 0 end-1]
    }
    set ::tags $before
}

# In a procedure, because units use names that are global arrays elsewhere.
proc run {unit} {
    set ::curfile $unit
    source tests/$unit.tcl
}

set ::tags {}
set ::test_server_fd ""
foreach unit $under_test(units) { run $unit }
