// Stores the ASP.NET Core Data Protection key ring as one XML document in a single Firecloud value, which each change replaces
// atomically.
//
// An application instance that finds no key creates one. If many instances start concurrently, each could create its own key and
// temporarily be unable to decrypt the data of the others. A new key is therefore stored only if no other key has been added
// since this instance last read the key ring. Data Protection reads the key ring again after creating a key, and uses the key
// that it finds.
using System.Xml.Linq;
using Firecloud.Client;
using Firecloud.Client.Calls;
using Microsoft.AspNetCore.DataProtection.Repositories;

namespace Firecloud.Extensions;

internal sealed class FirecloudXmlRepository(IFirecloudClient client, string name) : IXmlRepository
{
    private volatile HashSet<string>? _knownIds;

    public IReadOnlyCollection<XElement> GetAllElements() => BlockingCaller.Run(ReadAsync);

    public void StoreElement(XElement element, string friendlyName) => BlockingCaller.Run(() => StoreAsync(element));

    private async Task<List<XElement>> ReadAsync()
    {
        var elements = ParseElements(await client.GetAsync(name).ConfigureAwait(false));
        _knownIds = [.. elements.Select(GetId)];
        return elements;
    }

    private async Task StoreAsync(XElement element)
    {
        if (_knownIds is null)
            await ReadAsync().ConfigureAwait(false);
        await client
            .UpdateAsync(name, existing =>
            {
                var elements = ParseElements(existing);
                var hasNewerKey = IsKey(element) && elements.Any(e => IsKey(e) && !_knownIds!.Contains(GetId(e)));
                return hasNewerKey
                    ? EntryChange.None
                    : EntryChange.Set(new XElement("elements", elements, element).ToString(SaveOptions.DisableFormatting));
            })
            .ConfigureAwait(false);
    }

    private static List<XElement> ParseElements(Entry? entry) => entry is null ? [] : [.. XElement.Parse(entry.Text).Elements()];

    private static bool IsKey(XElement element) => element.Name.LocalName == "key";

    private static string GetId(XElement element) => (string?)element.Attribute("id") ?? "";
}
