# Functions of jq that jaq lacks, or defines differently. They shadow jaq's.

def del_attr($name): set_attr($name; null);
def halt_error($status): halt_error;
def have_literal_numbers: true;
def have_decnum: true;

# Paths
def _getpath($path): getpath($path);
def getpath($path):
  if $path | isarray then _getpath($path) else error("a path must be an array") end;
def paths(condition): path(.. | select(condition)) | select(. != []);
def pick(f): reduce path_value(f) as [$path, $value] (null; setpath($path; $value));
def leaf_paths: paths(scalars);

# Generators
def _count: if isnumber and . >= 0 then . else error("expected a count, found \(tojson)") end;
def _limit($count; f): limit($count; f);
def limit($count; f): _limit($count | _count; f);
def _skip($count; f): skip($count; f);
def skip($count; f): _skip($count | _count | floor; f);
def nth($index; f): first(skip($index; f));
def _range($from; $to; $step): range($from; $to; $step);
def range($from; $to; $step): if $step == 0 then empty else _range($from; $to; $step) end;
def range($from; $to):
  if ($from | isnumber) and ($to | isnumber) then _range($from; $to; 1)
  else error("the bounds of a range must be numbers") end;
def range($to): range(0; $to);

# Arrays
def _reverse_array: reverse;
def reverse:
  if isstring then explode | _reverse_array | implode
  elif length == 0 then []
  else _reverse_array end;
def flatten($depth):
  def leaves($left): if isarray and $left != 0 then .[] | leaves($left - 1) end;
  if $depth < 0 then error("the depth of flatten must not be negative")
  else [.[] | leaves($depth)] end;
def flatten: flatten(infinite);
def sort_by(key): [group_by(key)[][]];
def combinations:
  if length == 0 then [] else .[0][] as $head | .[1:] | combinations | [$head] + . end;
def combinations(count): . as $items | [range(count) | $items] | combinations;
def transpose: [range(map(length) | max // 0) as $column | [.[][$column]]];
def in(container): . as $key | container | has($key);
def inside(whole): . as $part | whole | contains($part);
def index($part): indices($part)[0];
def rindex($part): indices($part)[-1];

# Membership and joins
def IN(candidates): . as $wanted | any(candidates; . == $wanted);
def IN(wanted; candidates): any(candidates as $candidate | wanted == $candidate; .);
def INDEX(rows; key): [rows | {key: (key | tostring), value: .}] | from_entries;
def INDEX(key): INDEX(.[]; key);
def JOIN($table; rows; key): rows | [., $table[key]];
def JOIN($table; rows; key; combine): JOIN($table; rows; key) | combine;
def JOIN($table; key): [JOIN($table; .[]; key)];

# Strings
def toboolean:
  if . == true or . == "true" then true
  elif . == false or . == "false" then false
  else error("cannot parse \(tojson) as a boolean") end;
def trimstr($affix): ltrimstr($affix) | rtrimstr($affix);
def split($separator):
  if isstring and ($separator | isstring) then . / $separator
  else error("the input and the separator of split must be strings") end;

# Regular expressions
def _with_flags($pattern): $pattern | if isarray then . else [.] end;
def match($pattern; $flags): _matches($pattern; $flags)[];
def capture($pattern; $flags): _captures($pattern; $flags)[];
def test($both): _with_flags($both) as [$pattern, $flags] | test($pattern; $flags);
def match($both): _with_flags($both) as [$pattern, $flags] | match($pattern; $flags);
def capture($both): _with_flags($both) as [$pattern, $flags] | capture($pattern; $flags);
def scan($pattern; $flags):
  match($pattern; "g" + $flags) | if .captures == [] then .string else [.captures[].string] end;
def scan($pattern): scan($pattern; null);
def split($pattern; $flags): _gaps($pattern; "g" + $flags);
def splits($pattern; $flags): split($pattern; $flags)[];
def splits($pattern): splits($pattern; null);
def sub($pattern; f; $flags): _substitute(f; $pattern; $flags);
def sub($pattern; f): sub($pattern; f; null);
def gsub($pattern; f; $flags): sub($pattern; f; "g" + $flags);
def gsub($pattern; f): sub($pattern; f; "g");

# Formats
def @json: tojson;
def format($name):
  if $name == "text" then @text elif $name == "json" then @json
  elif $name == "csv" then @csv elif $name == "tsv" then @tsv
  elif $name == "html" then @html elif $name == "sh" then @sh
  elif $name == "uri" then @uri elif $name == "urid" then @urid
  elif $name == "base64" then @base64 elif $name == "base64d" then @base64d
  else error("unknown format \($name | tojson)") end;

# Numbers and dates
def ldexp($number; $power): scalbln($number; $power);
def nearbyint: rint;
def gamma: lgamma;
def localtime: gmtime;
def strflocaltime($format): strftime($format);

# Streaming
def tostream:
  def events($path):
    if (isarray or isobject) and length > 0 then
      keys_unsorted as $keys
      | ($keys[] as $key | .[$key] | events($path + [$key])), [$path + $keys[-1:]]
    else [$path, .] end;
  events([]);
def fromstream(events):
  foreach events as $event ([null, false];
    (if .[1] then null else .[0] end) as $partial
    | if $event | length == 2
      then [($partial | setpath($event[0]; $event[1])), $event[0] == []]
      else [$partial, ($event[0] | length == 1)] end;
    select(.[1])[0]);
def truncate_stream(events):
  . as $depth | null | events | select(.[0] | length > $depth) | .[0] |= .[$depth:];
