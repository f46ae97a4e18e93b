using System.Net;
using System.Text;
using Microsoft.AspNetCore.Http;

namespace Firecloud.Server.Web;

/// <summary>
/// The parameters of a request's query string as bytes. <see cref="HttpRequest.Query"/> is unsuitable for keys, because it does
/// not decode bytes that are not valid UTF-8.
/// </summary>
/// <remarks>Every API endpoint uses this class, so that a misspelled name does not leave the default in effect.</remarks>
internal sealed class QueryParameters
{
    private readonly Dictionary<string, byte[]> _values = [];

    /// <param name="request">The request.</param>
    /// <param name="names">The names of the parameters that the endpoint accepts.</param>
    public QueryParameters(HttpRequest request, params string[] names)
    {
        foreach (var pair in request.QueryString.ToString().TrimStart('?').Split('&', StringSplitOptions.RemoveEmptyEntries))
        {
            var parts = pair.Split('=', 2);
            var encoded = Encoding.UTF8.GetBytes(parts.Length == 2 ? parts[1] : "");
            if (!names.Contains(parts[0]))
                Error ??= DescribeUnknown("parameter", parts[0], names);
            else if (!_values.TryAdd(parts[0], WebUtility.UrlDecodeToBytes(encoded, 0, encoded.Length)))
                Error ??= $"The parameter '{parts[0]}' is repeated. Specify it only once.";
        }
    }

    /// <summary>Gets the first error in the parameter names or in the flags that have been read, or null.</summary>
    public string? Error { get; private set; }

    /// <summary>Gets the value of a parameter, or null if the parameter is absent.</summary>
    public byte[]? this[string name] => _values.GetValueOrDefault(name);

    /// <summary>Wraps the handler of an endpoint that has no parameters, so that a request with one receives 400.</summary>
    public static RequestDelegate AcceptNone(RequestDelegate handler) =>
        context =>
            new QueryParameters(context.Request).Error is { } error
                ? JsonResponses.WriteErrorAsync(context, StatusCodes.Status400BadRequest, error)
                : handler(context);

    /// <summary>Returns the error message for an unknown parameter or field.</summary>
    public static string DescribeUnknown(string kind, string name, string[] names) =>
        $"The {kind} '{name}' is unknown. "
        + (names.Length > 0 ? $"Use only these {kind}s: {string.Join(", ", names)}." : $"This request accepts no {kind}s.");

    /// <summary>Returns true if a flag is "true" or has no value. An invalid value sets <see cref="Error"/>.</summary>
    public bool ReadFlag(string name)
    {
        var text = this[name] is { } value ? Encoding.UTF8.GetString(value) : "false";
        if (text is not ("" or "true" or "false"))
            Error ??= $"The parameter '{name}' is '{text}', but it must be true or false.";
        return text is "" or "true";
    }
}
