# Functions of jq that jaq lacks, or defines differently. They shadow jaq's.

def del_attr($name): set_attr($name; null);
def halt_error: error;
def halt_error($status): error;
def have_literal_numbers: true;
def have_decnum: true;

# Paths
def del(f): delpaths([path(f)]);
def pick(f): reduce path_value(f) as [$path, $value] (null; setpath($path; $value));
def leaf_paths: paths(scalars);

# Arrays
def _reverse_array: reverse;
def reverse:
  if isstring then explode | _reverse_array | implode
  elif . == null then []
  else _reverse_array end;
def flatten($depth):
  def leaves($left): if isarray and $left > 0 then .[] | leaves($left - 1) end;
  if $depth < 0 then error("the depth of flatten must not be negative")
  else [.[] | leaves($depth)] end;
def flatten: flatten(infinite);
def transpose: [range(map(length) | max // 0) as $column | map(.[$column])];
def in(container): . as $key | container | has($key);
def inside(whole): . as $part | whole | contains($part);
def index($part): indices($part)[0];
def rindex($part): indices($part)[-1];

# Membership and joins
def IN(candidates): . as $wanted | any(candidates; . == $wanted);
def IN(wanted; candidates): any(wanted; IN(candidates));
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
def scan($pattern; $flags):
  matches($pattern; "g" + $flags)[] | map(.string) | if length > 1 then .[1:] else .[0] end;
def scan($pattern): scan($pattern; null);
def test($pattern):
  if $pattern | isarray then test($pattern[0]; $pattern[1]) else test($pattern; null) end;
def match($pattern):
  if $pattern | isarray then match($pattern[0]; $pattern[1]) else match($pattern; null) end;
def capture($pattern):
  if $pattern | isarray then capture($pattern[0]; $pattern[1]) else capture($pattern; null) end;

# Formats
def _replace($old; $new): . / $old | join($new);
def _row(quote; $separator):
  if isarray then map(if isstring then quote end) | join($separator)
  else error("expected an array as a row, found \(type)") end;
def @csv: _row("\"" + _replace("\""; "\"\"") + "\""; ",");
def @tsv:
  _row(_replace("\\"; "\\\\") | _replace("\t"; "\\t") | _replace("\n"; "\\n")
    | _replace("\r"; "\\r"); "\t");
def @json: tojson;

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
