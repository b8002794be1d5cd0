// The whole library.
#pragma once

#include "millrace/client.hpp"
#include "millrace/error.hpp"
#include "millrace/event.hpp"
#include "millrace/worker.hpp"
