// The whole library, with nlohmann/json. The other headers only declare that, and compile faster.
#pragma once

#include <nlohmann/json.hpp>

#include "millrace/client.hpp"
#include "millrace/error.hpp"
#include "millrace/event.hpp"
#include "millrace/worker.hpp"
