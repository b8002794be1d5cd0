//! Signatures from AWS's test suite, and requests that were changed after signing.

use super::*;

const SECRET: &str = "wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY";
const DATE: (&str, &str) = ("x-amz-date", "20150830T123600Z");
const HOST: (&str, &str) = ("host", "example.amazonaws.com");

/// A case of the test suite that AWS publishes for signers (aws-sig-v4-test-suite).
struct Case {
    request: Request<'static>,
    signed: &'static str,
    signature: &'static str,
}

fn verify(case: &Case, secret: &str, request: Request<'_>) -> Result<(), Wrong> {
    let header = format!(
        "AWS4-HMAC-SHA256 Credential=AKIDEXAMPLE/20150830/us-east-1/service/aws4_request, \
         SignedHeaders={}, Signature={}",
        case.signed, case.signature
    );
    let read = Authorization::read(&header)
        .expect("the scheme")
        .expect("complete");
    assert_eq!(
        read.signed_at(DATE.1).as_deref(),
        Ok("2015-08-30T12:36:00Z")
    );
    read.verify(secret, request, &DayKeys::default())
}

fn cases() -> [Case; 4] {
    let get = Request {
        method: "GET",
        path: "/",
        query: "",
        headers: &[HOST, DATE],
        body: b"",
    };
    let signed = "host;x-amz-date";
    [
        Case {
            request: get,
            signed,
            signature: "5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31",
        },
        Case {
            request: Request {
                query: "Param2=value2&Param1=value1",
                ..get
            },
            signed,
            signature: "b97d918cfa904a5beff61c982a1b6f458b799221646efd99d3219ec94cdf2500",
        },
        Case {
            request: Request {
                method: "POST",
                ..get
            },
            signed,
            signature: "5da7c1a2acd57cee7505fc6676e4e544621c30862966e37dddb68e92efbe5d6b",
        },
        Case {
            request: Request {
                method: "POST",
                headers: &[
                    ("content-type", "application/x-www-form-urlencoded"),
                    HOST,
                    DATE,
                ],
                body: b"Param1=value1",
                ..get
            },
            signed: "content-type;host;x-amz-date",
            signature: "ff11897932ad3f4e8b18135d722051e5ac45fc38421b1da7b9d196a0fe09473a",
        },
    ]
}

#[test]
fn signatures_of_the_suite_of_aws_are_good() {
    for case in &cases() {
        assert_eq!(
            verify(case, SECRET, case.request),
            Ok(()),
            "{}",
            case.signature
        );
    }
}

#[test]
fn a_request_that_a_client_signs_is_verified() {
    for case in &cases() {
        let header = authorization("AKIDEXAMPLE", SECRET, ("us-east-1", "sqs"), case.request);
        let read = Authorization::read(&header).expect("the scheme");
        let read = read.expect("complete");
        let known = DayKeys::default();
        let verify = |secret: &str| read.verify(secret, case.request, &known);
        // A replaced secret is rejected, although its key is cached.
        for _ in 0..2 {
            assert_eq!(verify("another"), Err(Wrong::Mismatch));
            assert_eq!(verify(SECRET), Ok(()), "{header}");
            assert_eq!(known.len(), 1);
        }
    }
}

#[test]
fn headers_that_come_twice_are_signed_with_a_comma_between() {
    let headers = &[HOST, ("x-amz-a", " 1  2 "), DATE, ("x-amz-a", "3")];
    let [case, ..] = cases();
    let request = Request {
        headers,
        ..case.request
    };
    assert_eq!(request.header("x-amz-a").as_deref(), Some("1  2,3"));
    let header = "AWS4-HMAC-SHA256 Credential=a/b/c/d/aws4_request, \
                  SignedHeaders=host;x-amz-a;x-amz-date, Signature=0";
    let read = Authorization::read(header).expect("the scheme");
    let canonical = read.expect("complete").canonical("/", request, "body");
    let lines: Vec<_> = canonical.lines().skip(3).collect();
    assert_eq!(
        lines,
        [
            "host:example.amazonaws.com",
            "x-amz-a:1 2,3",
            "x-amz-date:20150830T123600Z",
            "",
            "host;x-amz-a;x-amz-date",
            "body"
        ]
    );
}

#[test]
fn a_request_that_was_changed_is_refused() {
    let [_, case, _, mut post] = cases();
    assert_eq!(verify(&case, "another", case.request), Err(Wrong::Mismatch));
    let changed = [
        Request {
            method: "PUT",
            ..case.request
        },
        Request {
            path: "/x",
            ..case.request
        },
        Request {
            query: "Param2=value2",
            ..case.request
        },
        Request {
            body: b"x",
            ..case.request
        },
        Request {
            headers: &[("host", "elsewhere"), DATE],
            ..case.request
        },
    ];
    for request in changed {
        assert_eq!(verify(&case, SECRET, request), Err(Wrong::Mismatch));
    }
    let headers = &[HOST, DATE, ("x-amz-target", "AmazonSQS.SendMessage")];
    let unsigned = Request {
        headers,
        ..post.request
    };
    let unsigned = verify(&post, SECRET, unsigned);
    assert!(matches!(unsigned, Err(Wrong::Incomplete(_))));
    post.signed = "content-type;host;host;x-amz-date";
    let twice = verify(&post, SECRET, post.request);
    assert!(matches!(twice, Err(Wrong::Incomplete(_))));
}

#[test]
fn headers_that_cloudfront_adds_need_no_signature() {
    let [case, ..] = cases();
    let request = Request {
        headers: &[HOST, DATE, ("x-amz-cf-id", "added")],
        ..case.request
    };
    assert_eq!(verify(&case, SECRET, request), Ok(()));
}

#[test]
fn a_malformed_sigv4_authorization_is_reported() {
    assert_eq!(Authorization::read("Bearer x"), None);
    for wrong in [
        "AWS4-HMAC-SHA256",
        "AWS4-HMAC-SHA256 Credential=a/b/c, SignedHeaders=host, Signature=0",
        "AWS4-HMAC-SHA256 SignedHeaders=host, Signature=0",
    ] {
        let read = Authorization::read(wrong).expect("the scheme");
        assert!(matches!(read, Err(Wrong::Incomplete(_))), "{wrong}");
    }
}

#[test]
fn queries_are_encoded_in_one_way() {
    assert_eq!(query("b=%2f&a=x+y&a=&%41"), "A=&a=&a=x%2By&b=%2F");
    assert_eq!(query("a=%zz%4"), "a=%25zz%254");
}
