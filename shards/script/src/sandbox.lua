-- Prepares what a script can reach. Runs once for each interpreter state, with the functions of the host.
--
-- The host checks the time between instructions, never inside a C function. So each library function that a script can reach
-- 1. takes time linear in the script's memory, or returns to Lua code while it works;
-- 2. gets no integer with which the C code overflows;
-- 3. loads no code, and changes nothing that outlives the run.
-- Instructions of this file count as time only.
local host = ...

-- The largest index for which C's `int` does not overflow in a loop.
local INDEX_MAX = 2147483646
-- Lua's limit on the results of a C function.
local RESULTS_MAX = 8000

-- The set of all views that `closed` has made.
local views = {}

-- A view of a table that scripts read and cannot change. `missing` is called with the names that it lacks.
local function closed(content, missing)
  setmetatable(content, { __index = missing })
  local view = setmetatable({}, {
    __index = content,
    __newindex = function()
      error("Attempt to modify a readonly table", 2)
    end,
    __metatable = false,
  })
  views[view] = true
  return view
end

local function picked(library, names)
  local content = {}
  for name in names:gmatch("%w+") do
    content[name] = library[name]
  end
  return content
end

local strings = picked(string, "byte char format len lower reverse sub upper")

function strings.rep(text, count)
  if host.memory < #text * count then
    error("the result of string.rep is too long", 2)
  end
  return #text == 0 and "" or string.rep(text, count)
end

function strings.find(text, wanted, start, is_plain)
  if not is_plain and string.find(wanted, "[%^%$%*%+%?%.%(%[%%%-]") then
    error("scripts of rondo have no patterns: string.find takes plain text", 2)
  end
  -- Lua's own search takes quadratic time. With an empty text to find, it only checks the arguments and resolves `start`.
  local from = string.find(text, "", start, true)
  local first, last = host.find(text, wanted, from)
  if first then
    return first, last
  end
  return nil
end

local function missing_string(_, name)
  if string[name] then
    error("scripts of rondo have no patterns: string." .. name .. " is missing", 2)
  end
end

local tables = picked(table, "concat getn maxn")

-- A table of 30 entries with holes between them can have a length of a billion, and Lua would move each index.
local function check_move(list, first)
  if host.moves_unchecked < #list - first and host.has_holes(list, first, #list) then
    error("a list with holes is too long to move its elements", 3)
  end
end

function tables.insert(list, ...)
  -- It ignores `__newindex`.
  if views[list] then
    error("Attempt to modify a readonly table", 2)
  end
  if type(list) == "table" and select("#", ...) == 2 then
    local place = ...
    if not (1 <= place and place <= #list + 1) then
      error("bad argument #2 to 'insert' (position out of bounds)", 2)
    end
    check_move(list, place)
  end
  table.insert(list, ...)
end

function tables.remove(list, place)
  local first = type(list) == "table" and tonumber(place)
  if first then
    if not (1 <= first and first < #list + 1) then
      return
    end
    check_move(list, first)
  end
  return table.remove(list, place)
end

local function is_less(one, other)
  return one < other
end

-- Each comparison runs Lua code, also if `order` is a C function.
function tables.sort(list, order)
  local compare = order
  if order == nil then
    compare = is_less
  elseif type(order) == "function" then
    compare = function(one, other)
      return (order(one, other))
    end
  end
  table.sort(list, compare)
end

-- A script that is over its limits must end, whatever catches the error.
local function caught(is_done, problem, ...)
  if is_done then
    return true, problem, ...
  end
  if host.is_over() then
    error(problem, 0)
  end
  return false, host.text_of(problem)
end

local globals = picked(_G, "assert error getmetatable ipairs next pairs rawequal rawget select setmetatable tonumber tostring type")
globals._VERSION = _VERSION

-- Lua counts the results in an `int`, and an optimising compiler removes its check for overflow.
function globals.unpack(list, first, last)
  if type(list) == "table" then
    local from, to = first == nil and 1 or tonumber(first), last == nil and #list or tonumber(last)
    if from and to then
      if to + 1 <= from then
        return
      elseif not (to - from < RESULTS_MAX) then
        error("too many results to unpack", 2)
      elseif from < -INDEX_MAX or INDEX_MAX < to then
        error("index out of range in unpack", 2)
      end
    end
  end
  return unpack(list, first, last)
end

function globals.pcall(...)
  return caught(pcall(...))
end

-- The handler runs after the error, not inside of it: Lua calls a handler again for the errors of the handler itself.
function globals.xpcall(work, handler)
  local function finish(is_done, ...)
    if is_done then
      return true, ...
    end
    return false, select(2, globals.pcall(handler, ...))
  end
  return finish(globals.pcall(work))
end

globals.math = closed(picked(math, "abs acos asin atan atan2 ceil cos cosh deg exp floor fmod frexp huge ldexp log log10 max min mod modf pi pow rad random randomseed sin sinh sqrt tan tanh"))
globals.string = closed(strings, missing_string)
globals.table = closed(tables)
globals.redis = closed(host.redis)

-- Methods of strings.
local of_strings = getmetatable("")
of_strings.__index = strings
of_strings.__metatable = false

local environment = closed(globals, function(_, name)
  if _G[name] ~= nil or host.lacking[name] then
    error("scripts of rondo have no '" .. name .. "'", 2)
  end
  error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
end)

return environment, globals, function(script)
  return xpcall(script, host.note_error)
end
