-- Prepares what a script can reach. Runs once for each interpreter state, with the functions of the host.
-- Everything here that could run long in one instruction, load code or outlive the script is missing or limited.
local host = ...

-- A view of a table that scripts read and cannot change. `missing` is called with the names that it lacks.
local function closed(content, missing)
  setmetatable(content, { __index = missing })
  return setmetatable({}, {
    __index = content,
    __newindex = function()
      error("Attempt to modify a readonly table", 2)
    end,
    __metatable = false,
  })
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
  return string.find(text, wanted, start, true)
end

local function missing_string(_, name)
  if string[name] then
    error("scripts of rondo have no patterns: string." .. name .. " is missing", 2)
  end
end

local tables = picked(table, "concat getn maxn remove sort")

function tables.insert(list, ...)
  local place = ...
  if select("#", ...) == 2 and not (1 <= place and place <= #list + 1) then
    error("bad argument #2 to 'insert' (position out of bounds)", 2)
  end
  table.insert(list, ...)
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

local globals = picked(_G, "assert error getmetatable ipairs next pairs rawequal rawget select setmetatable tonumber tostring type unpack")
globals._VERSION = _VERSION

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
