using System.Reflection;
using Firecloud.Client;

namespace Firecloud.Tests.Extensions;

/// <summary>A custom client that forwards to another client and lets a test replace the results.</summary>
#pragma warning disable CA1852 // DispatchProxy derives a class from this class at run time.
internal class InterceptedClient : DispatchProxy
#pragma warning restore CA1852
{
    private IFirecloudClient _inner = null!;
    private Func<string, object?[], object?, object?> _intercept = null!;

    /// <summary>Creates a client whose callback receives the method name, the arguments and the result of each call.</summary>
    public static IFirecloudClient Wrap(IFirecloudClient inner, Func<string, object?[], object?, object?> intercept)
    {
        var client = Create<IFirecloudClient, InterceptedClient>();
        var proxy = (InterceptedClient)client;
        (proxy._inner, proxy._intercept) = (inner, intercept);
        return client;
    }

    protected override object? Invoke(MethodInfo? targetMethod, object?[]? args) =>
        _intercept(targetMethod!.Name, args!, targetMethod.Invoke(_inner, args));
}
