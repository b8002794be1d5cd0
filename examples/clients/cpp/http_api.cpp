// Publishes, sends and receives orders with the HTTP API, by libcurl and nlohmann's JSON.
// Unlike the client libraries, it has no retries, idempotency keys or lease extension.

#include <curl/curl.h>

#include <cstdlib>
#include <iostream>
#include <memory>
#include <nlohmann/json.hpp>
#include <stdexcept>
#include <string>

using nlohmann::json;

static std::string setting(const char *name, const char *otherwise) {
  const char *value = std::getenv(name);
  return value ? value : otherwise;
}

static size_t keep(char *part, size_t, size_t bytes, void *answer) {
  static_cast<std::string *>(answer)->append(part, bytes);
  return bytes;
}

// Asks the broker, and gives what it answers.
static json call(const char *method, const std::string &path, const json &body) {
  std::unique_ptr<CURL, decltype(&curl_easy_cleanup)> curl(curl_easy_init(), curl_easy_cleanup);
  const std::string url = setting("MILLRACE_SERVER", "http://127.0.0.1:7440") + path;
  const std::string text = body.dump();
  const std::string token = setting("MILLRACE_TOKEN", "");
  std::string answer;

  curl_slist *list = curl_slist_append(nullptr, "Content-Type: application/json");
  if (!token.empty()) list = curl_slist_append(list, ("Authorization: Bearer " + token).c_str());
  std::unique_ptr<curl_slist, decltype(&curl_slist_free_all)> headers(list, curl_slist_free_all);

  curl_easy_setopt(curl.get(), CURLOPT_URL, url.c_str());
  curl_easy_setopt(curl.get(), CURLOPT_CUSTOMREQUEST, method);
  curl_easy_setopt(curl.get(), CURLOPT_POSTFIELDS, text.c_str());
  curl_easy_setopt(curl.get(), CURLOPT_HTTPHEADER, headers.get());
  curl_easy_setopt(curl.get(), CURLOPT_WRITEFUNCTION, keep);
  curl_easy_setopt(curl.get(), CURLOPT_WRITEDATA, &answer);
  if (const CURLcode code = curl_easy_perform(curl.get()); code != CURLE_OK)
    throw std::runtime_error(curl_easy_strerror(code));

  long status = 0;
  curl_easy_getinfo(curl.get(), CURLINFO_RESPONSE_CODE, &status);
  if (status >= 300) throw std::runtime_error(path + ": " + answer);
  return json::parse(answer);
}

int main() try {
  // The queue gets all events of the topic.
  call("PUT", "/v1/queues/orders-cpp", {{"visibility_seconds", 30}});
  call("PUT", "/v1/topics/shop-cpp", json::object());
  call("PUT", "/v1/topics/shop-cpp/subscriptions/orders", {{"to", {{"queue", "orders-cpp"}}}});

  call("POST", "/v1/topics/shop-cpp/messages", {{"sku", "a-1"}, {"count", 3}});
  call("POST", "/v1/queues/orders-cpp/messages", {{"sku", "b-2"}, {"count", 1}});

  // Each receive acknowledges the previous messages, and waits up to a second for more.
  json receipts = json::array();
  do {
    const json wanted = {{"ack", receipts}, {"max", 10}, {"wait_seconds", 1}};
    const json received = call("POST", "/v1/queues/orders-cpp/receive", wanted);
    receipts.clear();
    for (const json &message : received["messages"]) {
      std::cout << "received " << message["event"]["data"] << std::endl;
      receipts.push_back(message["receipt"]);
    }
  } while (!receipts.empty());
} catch (const std::exception &error) {
  std::cerr << error.what() << std::endl;
  return 1;
}
